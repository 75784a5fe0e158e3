/**
 * Scripts of counters. A counter or rate limiter has one hash, which also records every writer's last update, so that a
 * repeated request returns the first result. The first two arguments are the writer's ID and sequence number.
 */
import { type Script, script } from "../connection/connection.ts";
import { PRELUDE } from "./queue.ts";

/** The minimum time for which a writer's last update is recorded. */
export const RECORD_MS = 1_200_000;

export const DEDUPLICATE: string = `${PRELUDE}
local key, writer = KEYS[1], 'writer:' .. ARGV[1]
local stored = call('HMGET', key, 'value', writer)
local value = stored[1] or '0'
if not string.match(value, '^%-?%d+$') then return { value } end
if stored[2] then
  local sequence, result = string.match(stored[2], '%d+ (%d+) (.*)')
  if tonumber(sequence) >= tonumber(ARGV[2]) then return result end
end

-- Each new writer examines several old records, so they are removed faster than they are added.
local function prune()
  local page = call('HSCAN', key, call('HGET', key, 'cursor') or '0', 'MATCH', 'writer:*', 'COUNT', 16)
  call('HSET', key, 'cursor', page[1])
  for i = 1, #page[2], 2 do
    if string.match(page[2][i + 1], '%d+') + ${RECORD_MS} < now then call('HDEL', key, page[2][i]) end
  end
end

local function commit(newValue, result)
  if not stored[2] then prune() end
  call('HSET', key, 'value', newValue, writer, int(now) .. ' ' .. ARGV[2] .. ' ' .. result)
  return result
end
`;

/** Adds decimal strings of any length. Lua's numbers are exact only to 2^53, and HINCRBY overflows at 2^63. */
const SUM = `
local function sum(x, y)
  if #x < 16 and #y < 16 then return int(x + y) end
  local signA, a = string.match(x, '(%-?)0*(%d*)')
  local signB, b = string.match(y, '(%-?)0*(%d*)')
  if #a < #b or (#a == #b and a < b) then signA, a, signB, b = signB, b, signA, a end
  local direction, carry, digits = signA == signB and 1 or -1, 0, {}
  for i = 1, #a do
    local digit = string.byte(a, -i) - 48 + carry
    if i <= #b then digit = digit + direction * (string.byte(b, -i) - 48) end
    digits[i], carry = string.char(48 + digit % 10), math.floor(digit / 10)
  end
  if carry > 0 then digits[#a + 1] = '1' end
  local magnitude = string.match(string.reverse(table.concat(digits)), '[1-9]%d*')
  return magnitude and signA .. magnitude or '0'
end
`;

/** Returns the counter's value, or nil if it has never been written. */
export const READ_COUNTER: Script = script("return redis.call('HGET', KEYS[1], 'value')");

/**
 * Adds the third argument to the counter. Returns the new value, or `{value}` if the stored value is not an integer.
 */
export const ADD: Script = script(`${DEDUPLICATE}${SUM}
local total = sum(value, ARGV[3])
return commit(total, total)
`);

/**
 * Sets the counter to the third argument. Returns the previous value, or `{value}` without writing if the stored value
 * is not an integer.
 */
export const SET: Script = script(`${DEDUPLICATE}
return commit(ARGV[3], value)
`);
