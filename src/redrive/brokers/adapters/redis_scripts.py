"""Lua scripts that maintain a stream's consumer group. Each must be atomic, because other workers read the group."""

from typing import Final

_PRELUDE: Final = """
local stream, group_name = KEYS[1], ARGV[1]
local function fields(reply)
  local map = {}
  for i = 1, #reply, 2 do map[reply[i]] = reply[i + 1] end
  return map
end
"""

COUNT_TRIMMED: Final = (
    _PRELUDE
    + """
local function is_before(left, right)
  local left_ms, left_seq = left:match('(%d+)-(%d+)')
  local right_ms, right_seq = right:match('(%d+)-(%d+)')
  if left_ms == right_ms then left_ms, right_ms = left_seq, right_seq end
  return #left_ms < #right_ms or (#left_ms == #right_ms and left_ms < right_ms)
end
local info = fields(redis.call('XINFO', 'STREAM', stream))
local added = info['entries-added']
for _, reply in ipairs(added and redis.call('XINFO', 'GROUPS', stream) or {}) do
  local group = fields(reply)
  if group.name == group_name then
    local position, passed = group['last-delivered-id'], nil
    if position == info['last-generated-id'] then
      passed = added
    elseif info.length == 0 or is_before(position, info['first-entry'][1]) then
      passed = added - info.length
    end
    local read = group['entries-read'] or (position == '0-0' and 0)
    if not passed or read == passed then return 0 end
    if ARGV[2] == '1' then redis.call('XGROUP', 'SETID', stream, group_name, position, 'ENTRIESREAD', passed) end
    return math.max(passed - (read or passed), 0)
  end
end
return 0
"""
)
"""Return the number of entries that left the stream before the group read them. Requires Redis 7.

The number is known if the group has read all of the remaining entries, or none of them. If the second argument is 1,
the group's count of read entries then includes them, so that one worker reports each loss once.
"""

DELETE_CONSUMERS: Final = (
    _PRELUDE
    + """
for _, reply in ipairs(redis.call('XINFO', 'CONSUMERS', stream, group_name)) do
  local consumer = fields(reply)
  local is_abandoned = consumer.name:match('^redrive%-%x+$') and consumer.idle >= tonumber(ARGV[3])
  if consumer.pending == 0 and (consumer.name == ARGV[2] or is_abandoned) then
    redis.call('XGROUP', 'DELCONSUMER', stream, group_name, consumer.name)
  end
end
"""
)
"""Delete the consumer named by the second argument, and redrive's consumers that were idle for the third, in ms.

A consumer with unacknowledged entries stays, because deleting it would discard them. Redis recreates a live consumer
when it next reads.
"""
