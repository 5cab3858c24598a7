-- A script for wrk: requests as browsers send them, with 14 fields and about 700 bytes.
-- No target, Cookie or Referer is ever repeated.  The other fields come from 300 kinds of browsers and 4 kinds of objects.
-- Below /cached there are only 400 targets, so that a cache can answer.

local kinds = {
  { "document", "navigate", "text/html,application/xhtml+xml,application/xml;q=0.9,image/avif,image/webp,*/*;q=0.8" },
  { "image", "no-cors", "image/avif,image/webp,image/apng,image/svg+xml,image/*,*/*;q=0.8" },
  { "style", "no-cors", "text/css,*/*;q=0.1" },
  { "empty", "cors", "application/json" },
}
local systems = { { "Windows", "Windows NT 10.0; Win64; x64" }, { "Linux", "X11; Linux x86_64" }, { "Android", "Linux; Android 10; K" } }
local languages = { "en-US,en;q=0.9", "de-DE,de;q=0.9,en;q=0.8", "pt-BR,pt;q=0.9", "ja,en-US;q=0.9,en;q=0.8", "hi-IN,hi;q=0.9" }
local head = table.concat({
  "GET %s/%s/%d?v=%s HTTP/1.1",
  "Host: shop.example",
  "Connection: keep-alive",
  'sec-ch-ua-platform: "%s"',
  "User-Agent: Mozilla/5.0 (%s) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/%d.0.0.0 Safari/537.36",
  'sec-ch-ua: "Chromium";v="%d", "Not_A Brand";v="24"',
  "sec-ch-ua-mobile: ?0",
  "Accept: %s",
  "Sec-Fetch-Site: same-origin",
  "Sec-Fetch-Mode: %s",
  "Sec-Fetch-Dest: %s",
  "Referer: https://shop.example/products/%d",
  "Accept-Encoding: gzip, deflate, br, zstd",
  "Accept-Language: %s",
  "Cookie: session=%s; seen=%d; theme=dark",
  "\r\n",
}, "\r\n")

local function any(list) return list[math.random(#list)] end
local function noise(length) return string.rep(string.format("%08x", math.random(2 ^ 30)), 20):sub(1, length) end

local number = os.time() % 10000 * 100000
function request()
  number = number + 1
  local kind, system, version = any(kinds), any(systems), math.random(121, 140)
  local object, edition = number, noise(math.random(40))
  if wrk.path == "/cached" then object, edition = math.random(100), 1 end
  return head:format(wrk.path, kind[1], object, edition, system[1], system[2], version, version,
    kind[3], kind[2], kind[1], number, any(languages), noise(math.random(32, 160)), number)
end
