#!lua flags=allow-oom
-- Makes a process the owner of the queue, unless the queue has changed since the process has read its description.
-- Returns 1 if the process is the owner.
-- KEYS: the hash that describes the queue.
-- ARGV: the five values below, then name and value of each further field of the description.
local seen_owner = ARGV[1]
local seen_version = ARGV[2]
local seen_until_ms = ARGV[3]
-- The name under which the process writes from now on.
local owner = ARGV[4]
local lease_ms = ARGV[5]

local stored = redis.call('HMGET', KEYS[1], 'owner', 'version', 'until_ms')
-- The reply to the first call was lost.
if stored[1] == owner then
  return 1
end
if (stored[1] or '') ~= seen_owner or (stored[2] or '0') ~= seen_version or (stored[3] or '0') ~= seen_until_ms then
  return 0
end

local time = redis.call('TIME')
local now_ms = time[1] * 1000 + math.floor(time[2] / 1000)
redis.call('HSET', KEYS[1], 'owner', owner, 'until_ms', string.format('%.0f', now_ms + lease_ms), unpack(ARGV, 6))
return 1
