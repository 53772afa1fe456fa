#!lua flags=allow-oom
-- Returns the time of the server, and fields of the hash that describes the queue.
-- KEYS: that hash.
-- ARGV: lease in milliseconds, then the names of the fields.
local time = redis.call('TIME')
local now_ms = time[1] * 1000 + math.floor(time[2] / 1000)

-- The clock of the server was set back, or a replica with another clock has become the primary.
local until_ms = redis.call('HGET', KEYS[1], 'until_ms')
if until_ms and tonumber(until_ms) > now_ms + ARGV[1] then
  redis.call('HSET', KEYS[1], 'until_ms', string.format('%.0f', now_ms + ARGV[1]))
end

return {string.format('%.0f', now_ms), redis.call('HMGET', KEYS[1], unpack(ARGV, 2))}
