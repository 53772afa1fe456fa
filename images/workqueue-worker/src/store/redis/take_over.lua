#!lua flags=allow-oom
-- Makes a process the owner of the queue, unless another process has a valid lease.
-- KEYS: the hash that describes the queue.
local format = ARGV[1]
local process = ARGV[2]
-- The process that used the same state folder before, and has therefore ended.
local predecessor = ARGV[3]
-- The name under which the process writes from now on.
local owner = ARGV[4]
local url = ARGV[5]
local lease_ms = ARGV[6]
local may_replace_others = ARGV[7] == '1'
local may_create = ARGV[8] == '1'

local stored = {}
local fields = redis.call('HGETALL', KEYS[1])
for index = 1, #fields, 2 do
  stored[fields[index]] = fields[index + 1]
end
if stored.format and stored.format ~= format then
  return {'format', stored.format, 0, 0, 0}
end

local time = redis.call('TIME')
local now_ms = time[1] * 1000 + math.floor(time[2] / 1000)
local version = stored.version or '0'
local epoch = stored.epoch or '0'
local first_version = stored.first_version or '0'

local is_own = stored.process == process
local until_ms = string.format('%.0f', now_ms + lease_ms)
if not stored.process then
  if not may_create then
    return {'busy', '', version, epoch, first_version}
  end
elseif not is_own and stored.process ~= predecessor then
  -- The clock of the server was set back, or a replica with another clock has become the primary.
  if tonumber(stored.until_ms) > now_ms + lease_ms then
    redis.call('HSET', KEYS[1], 'until_ms', until_ms)
  end
  if tonumber(stored.until_ms) > now_ms then
    return {'busy', stored.url, version, epoch, first_version}
  end
  if not may_replace_others then
    return {'busy', '', version, epoch, first_version}
  end
end

redis.call('HSET', KEYS[1], 'format', format, 'process', process, 'owner', owner, 'url', url, 'until_ms', until_ms,
  'version', version, 'first_version', version, 'epoch', string.format('%.0f', epoch + 1))
return {is_own and 'kept' or 'taken', '', version, epoch, first_version}
