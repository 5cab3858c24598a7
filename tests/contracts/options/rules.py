"""A row for each key of a rules file.  Each runs in FastAPI, Flask and Django.  Text behind a comma names a further case."""

from tests.contracts.options.probes import RULE, Down, Warns, Works, in_all

BARE = '[[rules]]\nname = "a"\n'
ROUTE = RULE + "[[rules.routes]]\n"
TWO = RULE.replace("1/", "2/")
USERS, KEYS = RULE.replace('"ip"', '"user"'), RULE.replace('"ip"', '"api_key"')
TRUSTED = '[client]\ntrusted_proxies = "10.0.0.1"\n'


def works(line, script, before, after, rules=RULE, **others):
    return Works(in_all, line, before, after, script=script, rules=rules, **others)


def warns(line, text, rules=RULE):
    return Warns(in_all, line, text, rules=rules)


# fmt: off
HOW_MUCH = {
    # key: its value, the algorithm, the requests, and the responses under "1/minute" without and with the key
    "burst": (2, "gcra", "/, /", "200 429", "200 200"),
    "algorithm": ("fixed_window", None, "at=59, at=61", "200 429", "200 200"),
    "aligned": (False, "fixed_window", "at=59, at=61", "200 200", "200 429"),
    "log_denied": (True, "sliding_window_log", "/, at=30, at=61", "200 429 200", "200 429 429"),
    "rounding": ("floor", "sliding_window_counter", "/, at=90", "200 429", "200 200"),
    "queue": (True, "leaking_bucket", "/, /", "200 200", "200 200+60s"),
    "start_full": (False, "gcra", "/, at=60", "200 200", "429 200"),
}
LIMIT_SECTIONS = {
    "RULE": RULE,
    "ROUTE": TWO + '[[rules.routes]]\npath = "/"\nlimit = "1/minute"\n',
    "LIMIT": BARE + '[[rules.limit]]\nlimit = "9/minute"\n[[rules.limit]]\nlimit = "1/minute"\n',
}
ROWS = {
    f"{section}.{key}": works(
        f"{key} = {value!r}".lower(), *rest,
        rules + (f'algorithm = "{algorithm}"\n' if algorithm else "") + ("burst = 2\n" if key == "queue" else ""))
    for key, (value, algorithm, *rest) in HOW_MUCH.items() for section, rules in LIMIT_SECTIONS.items()
}
for section, heading in ("RULE", ""), ("DEFAULTS", "[defaults]\n"):
    ROWS |= {
        f"{section}.on_failure": works(heading + 'on_failure = "closed"', "/", "200", "503", store=Down()),
        f"{section}.absent": works(heading + 'absent = "skip"', "/, /", "200 429", "200 200", KEYS),
        f"{section}.ipv4_prefix": works(heading + "ipv4_prefix = 24", "/, ip=10.0.0.2", "200 200", "200 429"),
        f"{section}.ipv6_prefix": works(heading + "ipv6_prefix = 128", "ip=fd00::1, ip=fd00::2", "200 429", "200 200"),
    }
ROWS |= {
    "DEFAULTS.algorithm": works('[defaults]\nalgorithm = "fixed_window"', "at=59, at=61", "200 429", "200 200"),
    "RULE.name": works("b", "/", '"a";q=1;w=60', '"ab";q=1;w=60', RULE.replace('"a"', '"a@"'), show="ratelimit-policy"),
    "RULE.limit": works("; 1/hour", "/, /", "200 200", "200 429", BARE + 'limit = "9/minute@"'),
    "RULE.who": works('who = "ip"', "/, ip=10.0.0.2", "200 429", "200 200", BARE + 'limit = "1/minute"\n'),
    "RULE.who, content type": works('who = "header:Content-Type"', "content-type=a, content-type=b", "200 429", "200 200",
                                    BARE + 'limit = "1/minute"\n'),
    "RULE.path": works('path = "/users/{id}"', "/orders/1, /users/1, /users/2", "200 429 429", "200 200 429"),
    "RULE.path, mount": works('path = "/v1/**"', "/users/, /v1/users/, /v1/", "200 429 429", "200 200 429"),
    "RULE.path, a redirect counts too": works('path = "/users"', "/, /users, /users/", "200 429 429", "200 200 429", TWO),
    "RULE.method": works('method = "post"', "GET, POST, POST", "200 429 429", "200 200 429"),
    "RULE.cost": works("cost = 2", "/, /", "200 200", "200 429", TWO),
    "RULE.shadow": works("shadow = true", "/, /", "200 429", "200 200"),
    "RULE.shadow, high cost": works("shadow = true", "/", "400", "200", cost=lambda _: 5),
    "RULE.allow": works('allow = { path = "/" }', "/, /", "200 429", "200 200"),
    "RULE.routes": works('routes = [{ path = "/", exempt = true }]', "/, /", "200 429", "200 200"),
    "LIMIT.limit": works('{ limit = "1/hour" }', "/, /", "200 200", "200 429", BARE + 'limit = ["9/minute", @]'),
    "LIMIT.name": works(', name = "b"', "/", '"a";q=1;w=1', '"b";q=1;w=1', BARE + 'limit = { limit = "1/s"@ }',
                        show="ratelimit-policy"),
    "ROUTE.name": works(
        'name = "b"', "/", '"a.all";q=1;w=60', '"b";q=1;w=60', LIMIT_SECTIONS["ROUTE"], show="ratelimit-policy"),
    "ROUTE.path": works(
        'path = "/users"', "/, /, /users/", "200 200 200", "200 429 200", ROUTE + 'method = "GET"\nexempt = true\n'),
    "ROUTE.method": works(
        'method = "POST"', "/, /, POST", "200 200 200", "200 429 200", ROUTE + 'path = "/"\nexempt = true\n'),
    "ROUTE.limit": works('limit = "2/minute"', "/, /", "200 429", "200 200", ROUTE + 'path = "/"\ncost = 1\n'),
    "ROUTE.cost": works("cost = 2", "/, /", "200 200", "200 429", ROUTE + 'path = "/"\nlimit = "2/minute"\n'),
    "ROUTE.exempt": works('[[rules.routes]]\npath = "/v1/**"\nexempt = true', "/, /v1/", "200 429", "200 200"),
    "ALLOW.ip": works('[allow]\nip = "10.0.0.0/8"', "/, /", "200 429", "200 200"),
    "ALLOW.user": works('[allow]\nuser = "7"', "/, /", "200 429", "200 200", user=lambda _: 7),
    "ALLOW.api_key": works('[allow]\napi_key = "k"', "/, x-api-key=k, /", "200 429 429", "200 200 429"),
    "ALLOW.path": works('[allow]\npath = "/users"', "/, /users, /", "200 429 429", "200 200 429"),
    "ALLOW.method": works('[allow]\nmethod = "POST"', "/, POST, /", "200 429 429", "200 200 429"),
    "CLIENT.trusted_proxies": works(TRUSTED, "/, x-forwarded-for=10.0.0.2", "200 429", "200 200"),
    "CLIENT.forwarded": works('forwarded = "forwarded"', "/, forwarded=for=10.0.0.2", "200 429", "200 200", RULE + TRUSTED),
    "CLIENT.user_header": works('[client]\nuser_header = "X-Me"', "x-me=a, x-me=b", "200 429", "200 200", USERS),
    "CLIENT.api_key_header": works('[client]\napi_key_header = "X-Me"', "x-me=a, x-me=b", "200 429", "200 200", KEYS),
    "HEADERS.send": works('[headers]\nsend = "denied"', "/", '"a";r=0;t=60', "-", show="ratelimit"),
    "HEADERS.legacy": works('[headers]\nlegacy = "ratelimit"', "/", "-", "1", show="ratelimit-limit"),
    "HEADERS.draft": works("[headers]\ndraft = 12", "/", '"a";r=0;t=60', '"a";a=0;w=60', show="ratelimit"),
    "FILE.rules": works(RULE, "/, /", "200 200", "200 429", ""),

    "FILE.server": warns("[server]\nmax-keys = 5", "[server] has no effect"),
    "RULE.who, no users": warns("", "no request has one", USERS),
    "RULE.absent, everyone": warns('absent = "skip"', "absent: has no effect", BARE + 'limit = "1/s"\n'),
    "RULE.ipv4_prefix, no address": warns('absent = "skip"\nipv4_prefix = 8', "counts no addresses", KEYS),
    "RULE.on_failure, shadow": warns('shadow = true\non_failure = "closed"', "on_failure: has no effect"),
    "ROUTE.path, relative": warns('path = "/v1/**"\nroutes = [{ path = "/users", cost = 1 }]', "outside the paths"),
    "ROUTE.method, outside": warns('method = "GET"\nroutes = [{ method = "PUT", cost = 1 }]', "outside the paths"),
    "ROUTE.path, hidden": warns('routes = [{ path = "/a/**", cost = 1 }, { path = "/a/b", cost = 1 }]', "an earlier route"),
    "ROUTE.burst, no limit": warns('path = "/"\ncost = 1\nburst = 2', "the route has no limit", ROUTE),
    "ALLOW.user, no users": warns('[allow]\nuser = "ann"', "no request has one"),
    "CLIENT.forwarded, no proxies": warns('[client]\nforwarded = "x-forwarded-for"', "without trusted_proxies"),
    "CLIENT.trusted_proxies, no field": warns(TRUSTED + 'forwarded = "none"', "trusted_proxies: has no effect"),
    "CLIENT.user_header, no name": warns('[client]\nuser_header = "header:X-Me"', "not the name of a header", USERS),
    "CLIENT.api_key_header, unused": warns('[client]\napi_key_header = "X-Me"', "nobody is counted"),
    "HEADERS.legacy, never": warns('[headers]\nsend = "never"\nlegacy = "ratelimit"', "legacy: has no effect"),
}
# fmt: on
for section, rules in ("RULE", RULE), ("ROUTE", ROUTE + "cost = 1\n"), ("ALLOW", RULE + "[allow]\n"):
    ROWS[f"{section}.method, unknown"] = warns('method = "PSOT"', "PSOT is not a known method", rules)
    ROWS[f"{section}.path, one level"] = warns('path = "/users/*"', "nothing below it", rules)
for path in (
    "/api/.*",
    "/page-<n>",
    "/a, /b",
    "/a//b",
    "/a/*",
):
    ROWS[f"RULE.path, {path}"] = warns(f'path = "{path}"', f"line 5: rules.a.path: {path}: ")
