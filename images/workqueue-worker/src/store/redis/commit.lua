#!lua flags=allow-oom
-- Writes all changes of a transaction, or none, and renews the lease of the owner.
-- The script also runs when the memory of the server is full, because otherwise no item could be finished or removed.
-- KEYS: the hash that describes the queue, then each hash of records that changes.
-- ARGV: name of the owner, version before and after the transaction, lease in milliseconds. Then for each hash of
-- records: number of arguments and field and value of each new record; number and field of each removed record.
local stored = redis.call('HMGET', KEYS[1], 'owner', 'version')
local version = stored[2]
if stored[1] ~= ARGV[1] then
  return {'replaced', 0}
end
if version ~= ARGV[2] and version ~= ARGV[3] then
  return {'behind', version}
end

-- If the answer to the first call was lost, the server has these changes already, and writing them again is harmless.
-- Lua cannot pass more than about 8000 arguments to a function. This number must be even.
local ARGUMENTS_MAX = 4000
local next = 5
for hash = 2, #KEYS do
  for _, command in ipairs({'HSET', 'HDEL'}) do
    local last = next + tonumber(ARGV[next])
    next = next + 1
    while next <= last do
      local stop = math.min(next + ARGUMENTS_MAX - 1, last)
      redis.call(command, KEYS[hash], unpack(ARGV, next, stop))
      next = stop + 1
    end
  end
end

local time = redis.call('TIME')
local now_ms = time[1] * 1000 + math.floor(time[2] / 1000)
redis.call('HSET', KEYS[1], 'until_ms', string.format('%.0f', now_ms + ARGV[4]), 'version', ARGV[3])
return {'ok', ARGV[3]}
