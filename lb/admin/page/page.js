// The page asks for /api/status once a second. Rows are built only when the backends change, so a button keeps its focus.
// Everything from the server is shown through textContent, and so stays text.

const main = document.querySelector("main");
let layout = "";        // the pools and backends for which the rows were built
let refusal = "";       // why the last command was refused
let refusalTimer;       // forgets the refusal, since the page cannot see when its cause has gone
const REFUSAL_MS = 10000;
const REFUSED_RELOAD = 422;  // the status reports this refusal itself, until a reload succeeds
const rates = new Map();  // for each row: its count of requests, when that was read, and the rate until then

function ask(path, method = "GET") {
  // The page's own URL may hold a password, which fetch refuses.
  return fetch(new URL(path, location.origin + location.pathname), { method, signal: AbortSignal.timeout(10000) });
}

function command(...parts) {
  return post(`api/${parts.map(encodeURIComponent).join("/")}`);
}

async function post(path) {
  try {
    const answer = await ask(path, "POST");
    refusal = answer.ok || answer.status === REFUSED_RELOAD ? "" : await answer.text();
  } catch {
    refusal = "The command did not reach the balancer.";
  }
  clearTimeout(refusalTimer);
  refusalTimer = setTimeout(() => refusal = "", REFUSAL_MS);
  await refresh();
}

function copyOf(template) {
  return document.getElementById(template).content.firstElementChild.cloneNode(true);
}

function build(pools) {
  rates.clear();
  main.replaceChildren(...pools.map(pool => {
    const section = copyOf("pool");
    section.querySelector("h2").textContent = pool.name;
    section.querySelector("button").onclick = event => command("pools", pool.name, event.target.value);
    for (const backend of pool.backends) {
      const row = section.querySelector("tbody").appendChild(copyOf("backend"));
      for (const button of row.querySelectorAll("button")) {
        button.onclick = () => command("pools", pool.name, "backends", backend.address, button.value);
      }
    }
    return section;
  }));
}

function rateOf(row, requests) {
  const now = performance.now(), last = rates.get(row);
  if (!last || now - last.at > 500) {
    const rate = last ? Math.max(0, Math.round(1000 * (requests - last.requests) / (now - last.at))) : "–";
    rates.set(row, { requests, at: now, rate });
  }
  return rates.get(row).rate;
}

function nameOf(state) {
  return state.endsWith("open") ? `circuit ${state}` : state;
}

function errorOf(backend) {
  if (backend.condition === "up") return "";
  if (backend.condition === backend.state) return backend.last_failure;
  // The state says that the backend is drained or disabled, which would hide that it has failed too.
  return [nameOf(backend.condition), backend.last_failure].filter(Boolean).join("; ");
}

function showBackend(row, backend) {
  const ms = (value, prefix = "") => value === null ? "–" : `${prefix}${value} ms`;
  const role = backend.standby && (backend.serving ? "standby, serving" : "standby");
  const values = {
    ...backend,
    state: nameOf(backend.state),
    note: [role, errorOf(backend)].filter(Boolean).join("; "),
    rate: rateOf(row, backend.requests),
    failures: backend.failures + backend.errors,
    recent: ms(backend.latency_ms), p50: ms(backend.p50_ms, "≤ "), p99: ms(backend.p99_ms, "≤ "),
  };
  row.dataset.state = backend.state;
  for (const cell of row.querySelectorAll("[data-show]")) cell.textContent = values[cell.dataset.show].toLocaleString("en");
  for (const button of row.querySelectorAll("button")) button.disabled = button.dataset.mode === backend.mode;
}

function showPool(section, pool) {
  section.querySelector("[data-show=summary]").textContent =
    `${pool.algorithm.replaceAll("_", " ")} · ${pool.queued} queued · ${pool.retries} retried`;
  const button = section.querySelector("button");
  button.hidden = !pool.backends.some(backend => backend.standby);
  [button.value, button.textContent] = pool.failed_over ? ["failback", "Fail back"] : ["failover", "Fail over to standbys"];
  pool.backends.forEach((backend, index) => showBackend(section.querySelector("tbody").rows[index], backend));
}

function showCache(cache) {
  const line = document.getElementById("cache"), megabytes = bytes => (bytes / 2 ** 20).toFixed(1);
  line.hidden = document.getElementById("purge").hidden = !cache;
  if (!cache) return;
  const counts = ["hits", "misses", "stale", "revalidated", "objects"].map(name => `${cache[name].toLocaleString("en")} ${name}`);
  line.textContent = `Cache: ${counts.join(" · ")} · ${megabytes(cache.bytes)} of ${megabytes(cache.size)} MB`;
}

function show(status) {
  showCache(status.cache);
  const wanted = JSON.stringify(status.pools.map(pool => [pool.name, pool.backends.map(backend => backend.address)]));
  if (wanted !== layout) build(status.pools);
  layout = wanted;
  status.pools.forEach((pool, index) => showPool(main.children[index], pool));
  const listeners = status.listeners.map(each => `${each.address} (${each.mode}${each.tls ? ", TLS" : ""})`);
  const counts = table => Object.entries(table).map(([name, count]) => `${count.toLocaleString("en")} × ${name}`).join("; ");
  document.getElementById("listeners").textContent = `Listening on ${listeners.join(", ")}`;
  document.getElementById("totals").textContent = `Connections: ${status.connections} · Answers: ` +
    `${counts(status.answers) || "none"} · Turned away: ${counts(status.refusals) || "none"} · Reloads: ${status.reloads.done}`;
}

async function refresh() {
  const status = await ask("api/status").then(answer => answer.json()).catch(() => null);
  if (status) show(status);
  else refusal = "";  // the page now says that the balancer does not answer, and only for as long as that is true
  main.classList.toggle("stale", !status);
  const banner = document.getElementById("banner");
  banner.textContent = !status ? "The balancer does not answer." :
    refusal || (status.reload_error && `The last reload was refused, so the old configuration stays.\n${status.reload_error}`);
  banner.hidden = !banner.textContent;
}

document.getElementById("purge").onclick = () => post("api/cache/purge?url=*");
document.getElementById("reload").onclick = () => command("reload");
for (;;) {
  await refresh();
  await new Promise(resolve => setTimeout(resolve, 1000));
}
