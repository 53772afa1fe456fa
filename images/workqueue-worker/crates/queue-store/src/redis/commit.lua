#!lua flags=allow-oom
-- Writes all changes of a transaction, or none, and renews the lease of the owner.
-- The script also runs when the memory of the server is full, because otherwise no item could be finished or removed.
-- KEYS: each hash of records that changes, and last the hash that describes the queue.
-- ARGV: name of the owner, version before and after the transaction, lease in milliseconds. Then for each hash of
-- records: number of arguments and field and value of each new record; number and field of each removed record. Last,
-- the number of arguments and name and value of each new field of the description.
local description = KEYS[#KEYS]
local stored = redis.call('HMGET', description, 'owner', 'version', 'records')
local version = stored[2]
if stored[1] ~= ARGV[1] then
  return {'replaced', 0}
end
if version ~= ARGV[2] and version ~= ARGV[3] then
  return {'behind', version}
end

-- If the reply to the first call was lost, the server has these changes already, and writing them again is harmless.
-- Lua cannot pass more than about 8000 arguments to a function. This number must be even.
local ARGUMENTS_MAX = 4000
local next = 5

-- Calls a command with the next group of arguments, and returns the sum of its replies.
local function call_with_next(command, key)
  local sum = 0
  local last = next + tonumber(ARGV[next])
  next = next + 1
  while next <= last do
    local stop = math.min(next + ARGUMENTS_MAX - 1, last)
    sum = sum + redis.call(command, key, unpack(ARGV, next, stop))
    next = stop + 1
  end
  return sum
end

local added = 0
for hash = 1, #KEYS - 1 do
  added = added + call_with_next('HSET', KEYS[hash])
  added = added - call_with_next('HDEL', KEYS[hash])
end
-- The next owner tells from this number whether the server has evicted records.
if added ~= 0 and tonumber(stored[3]) then
  redis.call('HINCRBY', description, 'records', added)
end
call_with_next('HSET', description)

local time = redis.call('TIME')
local now_ms = time[1] * 1000 + math.floor(time[2] / 1000)
redis.call('HSET', description, 'until_ms', string.format('%.0f', now_ms + ARGV[4]), 'version', ARGV[3])
return {'ok', ARGV[3]}
