"""SQLAlchemy and aiosqlite run unchanged, and wait for locks in virtual time."""

import asyncio
import sqlite3
from datetime import datetime
from time import monotonic

import aiosqlite
import pytest
from sqlalchemy import func, select
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from mini_infra.testing import simulated

once = simulated(seeds=1)


class Base(DeclarativeBase):
    pass


class Payment(Base):
    __tablename__ = "payments"
    number: Mapped[int] = mapped_column(primary_key=True)
    paid_at: Mapped[datetime] = mapped_column(server_default=func.now())


@pytest.fixture
def engine(tmp_path):
    async def create_tables():
        async with engine.begin() as connection:
            await connection.run_sync(Base.metadata.create_all)

    engine = create_async_engine(f"sqlite+aiosqlite:///{tmp_path}/db")
    asyncio.run(create_tables())
    return engine


@once
async def test_sqlalchemy_waits_for_a_lock_until_its_holder_is_killed(sim, engine):
    async def pay(number, hold_s):
        async with AsyncSession(create_async_engine(engine.url)) as session, session.begin():
            session.add(Payment(number=number))
            await session.flush()
            await asyncio.sleep(hold_s)

    sim.start("holder", pay, 1, 100)
    await asyncio.sleep(1)
    asyncio.get_running_loop().call_later(3, sim.kill, "holder")
    await pay(2, 0)
    async with engine.connect() as connection:
        assert (await connection.execute(select(Payment))).all() == [(2, datetime(2023, 11, 14, 22, 13, 24))]


async def two_connections(folder, **options):
    one, other = [await aiosqlite.connect(folder / "db", **options) for _ in range(2)]
    await one.executescript("PRAGMA trusted_schema = OFF; CREATE TABLE t (a); CREATE INDEX days ON t (date(a))")
    return one, other


@pytest.mark.parametrize(
    ("options", "before", "seconds"),
    [({}, "", 5), ({"timeout": 2}, "", 2), ({}, "PRAGMA busy_timeout = 9000", 9), ({}, "BEGIN; SELECT a FROM t", 0)],
)
@once
async def test_a_writer_gives_up_when_sqlite_would(sim, tmp_path, options, before, seconds):
    holder, waiter = await two_connections(tmp_path, **options)
    await holder.execute("BEGIN IMMEDIATE")
    await waiter.executescript(before)
    with pytest.raises(sqlite3.OperationalError, match="locked"):
        await waiter.execute("INSERT INTO t VALUES (1)")
    assert round(monotonic()) == seconds
    await asyncio.gather(holder.close(), waiter.close())


@once
async def test_calls_that_have_waited_take_effect_once_and_in_order(sim, tmp_path):
    holder, waiter = await two_connections(tmp_path)
    for lock, write in [
        ("BEGIN IMMEDIATE", waiter.executemany("INSERT INTO t VALUES (?)", ([each] for each in (1, 2)))),
        ("BEGIN; SELECT a FROM t", waiter.executescript("BEGIN; INSERT INTO t VALUES (3); COMMIT")),
    ]:
        await holder.executescript(lock)
        waiting = asyncio.gather(write, waiter.commit())
        await asyncio.sleep(1)
        assert not waiting.done()
        await holder.rollback()
        await waiting
    assert await holder.execute_fetchall("SELECT a FROM t") == [(1,), (2,), (3,)]
    now = "SELECT date('now', '+1 day'), strftime('%s'), time('12:00')"
    assert await holder.execute_fetchall(now) == [("2023-11-15", "1700000002", "12:00:00")]
    await asyncio.gather(holder.close(), waiter.close())
