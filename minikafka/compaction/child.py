"""A cleaning in a child process with a low priority, so that the broker's clients do not notice it.

The job goes to the child's standard input, and the result or the error comes back on its standard output.  The child only
writes `.cleaned` files, so it can be killed at any time.  It ends when its input does: a broker that is killed leaves no
child behind that could write into the files of the next broker's cleaning.
"""

import asyncio
import os
import pickle
import sys
from contextlib import closing, suppress

from durable.real_disk import RealDisk
from minikafka.compaction.cleaner import clean_in_slices
from minikafka.compaction.cleaning import Cleaned
from minikafka.compaction.plan import Job
from minikafka.log.leftovers import CLEANED
from minikafka.log.segment import LOG
from minikafka.records.batch import BadBatch
from minikafka.records.compression import CompressionError

NICENESS = 10
"""On a core that is always busy, the child still gets a tenth of the time.  With 19, logs could outgrow the cleaner."""
SLICE_BYTES = 1024 * 1024  # no client waits for this process
SYNC_EVERY_S = 0.05


async def clean_in_child(job: Job, bytes_per_second: float) -> Cleaned:
    """Do `job` in a new process, and return its result.  Raises OSError, BadBatch, CompressionError."""
    pipe = asyncio.subprocess.PIPE
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)}
    child = await asyncio.create_subprocess_exec(
        sys.executable, "-P", "-m", __name__, stdin=pipe, stdout=pipe, env=environment
    )
    assert child.stdin is not None and child.stdout is not None

    try:
        with suppress(PermissionError):
            os.setpriority(os.PRIO_PROCESS, child.pid, NICENESS)
        child.stdin.write(pickle.dumps((job, bytes_per_second)))
        output = await child.stdout.read()
        exit_code = await child.wait()
    finally:
        child.stdin.close()
        if child.returncode is None:
            with suppress(ProcessLookupError):
                child.kill()
            await child.wait()

    if exit_code or not output:
        raise ChildProcessError(f"the cleaner's process has ended with the code {exit_code}")
    outcome: Cleaned | Exception = pickle.loads(output)
    if isinstance(outcome, Exception):
        raise outcome
    return outcome


async def clean_and_sync(job: Job, bytes_per_second: float) -> Cleaned:
    """Do `job`, and sync the new segments while they grow.  The broker's fsync before the swap then has little to do."""
    disk = RealDisk()
    cleaning = asyncio.create_task(clean_in_slices(disk, job, bytes_per_second, SLICE_BYTES))
    while not cleaning.done():
        written = [name for name in disk.listdir(job.folder) if name.endswith(LOG + CLEANED)]
        if written:
            with closing(disk.open(f"{job.folder}/{written[-1]}")) as newest:
                await newest.fsync()
        await asyncio.wait([cleaning], timeout=SYNC_EVERY_S)
    return cleaning.result()


async def main() -> None:
    """Be the child: read a job, do it, and write the outcome."""
    job, bytes_per_second = pickle.load(sys.stdin.buffer)
    asyncio.get_running_loop().add_reader(sys.stdin, os._exit, 1)  # nothing but the end of the input can follow
    try:
        pickle.dump(await clean_and_sync(job, bytes_per_second), sys.stdout.buffer)
    except (OSError, BadBatch, CompressionError) as error:
        pickle.dump(error, sys.stdout.buffer)


if __name__ == "__main__":
    with suppress(KeyboardInterrupt, EOFError):
        asyncio.run(main())
