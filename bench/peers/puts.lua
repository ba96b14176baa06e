-- A script for wrk: puts to either gateway, and prints the result as a last line of JSON.
--
--     wrk --threads 1 --script puts.lua URL -- quorate|etcd VALUE
--
-- Keys have six bytes. For etcd, VALUE is in base64.

local KEYS = 100000 -- they are reused, so that the stored data does not grow over time
local JSON = { ["Content-Type"] = "application/json" }

local formats = {
  quorate = function(number, value)
    return wrk.format("PUT", ("/v1/kv/%06d"):format(number), {}, value)
  end,
  etcd = function(number, value)
    -- Any eight digits are the base64 encoding of six bytes.
    return wrk.format("POST", "/v3/kv/put", JSON, ('{"key":"%08d","value":"%s"}'):format(number, value))
  end,
}

local format, value, load
local sent = 0
succeeded = 0 -- global, so that `done` can read it from the thread

function setup(thread)
  load = thread
end

function init(args)
  format, value = formats[args[1]], args[2]
end

function request()
  sent = sent + 1
  return format(sent % KEYS, value)
end

function response(status)
  if status >= 200 and status < 300 then
    succeeded = succeeded + 1
  end
end

function done(summary, latency)
  local errors, puts = summary.errors, load:get("succeeded")
  local failed = summary.requests - puts + errors.connect + errors.read + errors.write + errors.timeout
  print(('{"puts": %d, "failed": %d, "seconds": %f, "p50_ms": %f, "p99_ms": %f, "cpu_s": %f}'):format(
    puts, failed, summary.duration / 1e6, latency:percentile(50) / 1e3, latency:percentile(99) / 1e3, os.clock()))
end
