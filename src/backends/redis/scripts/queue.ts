/**
 * Lua for the FIFO wait queue of locks, semaphores and elections: a doubly linked list in the hash `KEYS[1]`.
 * `docs/internals/lock-backends.md` lists its fields.
 *
 * A waiter gets its fencing token when it joins, and has a deadline that it extends. A release grants the first waiter
 * directly, until that deadline, and notifies it. So a handover needs no request from the waiter, and a crashed waiter
 * blocks the others no longer than a crashed holder.
 *
 * The arguments of an acquire script begin with the caller's ID, the TTL, `wait` or `try`, and a label. The script
 * is idempotent and also extends the deadline. It returns the fencing token if the caller is a holder,
 * `{token, ms until the next check}` if it waits, and nil if it declined to wait.
 */

import { type Script, script } from "../connection/connection.ts";

/**
 * The prefix of a client's wake-up channel, followed by the client's ID. A message is `<id> <token>` for a grant, or
 * `<id>` to make that waiter check again.
 */
export const WAKE_CHANNEL = "quorate:wake:";

/**
 * How long a hash is kept after its last deadline. Fencing tokens keep increasing unless the server's clock goes back
 * by more than this.
 */
export const RETENTION_MS = 60_000;

/** The most IDs in one script. It limits how long the server is blocked, and hosted services limit the arguments. */
export const MAX_IDS = 1_000;

/** Defines `call`, `int`, and the server's time as `micros` and `now` (ms). */
export const PRELUDE = `
local call = redis.call
-- Lua's own conversion keeps only 14 digits.
local function int(number) return string.format('%.0f', number) end
local time = call('TIME')
local micros = time[1] * 1000000 + time[2]
local now = math.floor(micros / 1000)
`;

/**
 * Defines the wait queue's Lua functions. Expects the caller's ID, `<client>.<number>`, in `ARGV[1]`. The empty ID is
 * the list's sentinel.
 */
export const QUEUE: string = `${PRELUDE}
local state, id = KEYS[1], ARGV[1]
local header = call('HMGET', state, 'next:', 'fence', 'expires', 'unsaved')
local first, lastFence, expires = header[1] or '', tonumber(header[2]) or 0, tonumber(header[3]) or 0
-- Repeats the writes that JOIN_BUSY in lock.ts kept out of the AOF.
if header[4] then
  call('HDEL', state, 'unsaved')
  call('HSET', state, cmsgpack.unpack(header[4]))
end

local function retain(deadline)
  deadline = math.max(deadline, lastFence / 1000) + ${RETENTION_MS}
  if deadline <= expires then return end
  -- The extra second lets most calls on a busy name skip this.
  expires = deadline + 1000
  call('HSET', state, 'expires', int(expires))
  call('PEXPIREAT', state, int(expires))
end

local function reserveFences(count)
  local fence = math.max(lastFence + 1, micros)
  lastFence = fence + count - 1
  call('HSET', state, 'fence', int(lastFence))
  return int(fence)
end

local function parse(entry)
  if not entry then return nil end
  local fence, deadline, permits, label = string.match(entry, '(%d+) (%d+) (%d+) (.*)')
  return { fence = fence, deadline = tonumber(deadline), permits = tonumber(permits), label = label }
end

local function format(fence, deadline, permits, label)
  return fence .. ' ' .. int(deadline) .. ' ' .. int(permits) .. ' ' .. label
end

local function findWaiter(who)
  local fields = call('HMGET', state, 'waiter:' .. who, 'prev:' .. who, 'next:' .. who)
  local waiter = parse(fields[1])
  if waiter then waiter.id, waiter.prev, waiter.next = who, fields[2], fields[3] end
  return waiter
end

local function unlink(waiter)
  call('HDEL', state, 'waiter:' .. waiter.id, 'prev:' .. waiter.id, 'next:' .. waiter.id)
  call('HSET', state, 'next:' .. waiter.prev, waiter.next, 'prev:' .. waiter.next, waiter.prev)
  if waiter.prev == '' then first = waiter.next end
end

local function discard(waiter)
  unlink(waiter)
  call('HDEL', state, 'value:' .. waiter.id)
end

-- The nearest unexpired waiter, starting at who and following the link 'next' or 'prev'.
local function liveWaiter(who, link)
  while who ~= '' do
    local waiter = findWaiter(who)
    if waiter.deadline > now then return waiter end
    discard(waiter)
    who = waiter[link]
  end
end

-- An ACL may deny the channel. Such clients poll.
local function notify(who, fence)
  redis.pcall('PUBLISH', '${WAKE_CHANNEL}' .. string.match(who, '^[^.]*'), fence and who .. ' ' .. fence or who)
end

-- Returns the caller's token, and when to check again: when a holder or the preceding waiter could have expired.
local function enqueue(deadline, permits, label, fences, holderMs)
  local waiter = findWaiter(id)
  if waiter then
    call('HSET', state, 'waiter:' .. id, format(waiter.fence, deadline, permits, label))
  else
    waiter = { fence = reserveFences(fences), prev = call('HGET', state, 'prev:') or '' }
    call('HSET', state, 'waiter:' .. id, format(waiter.fence, deadline, permits, label),
      'prev:' .. id, waiter.prev, 'next:' .. id, '', 'next:' .. waiter.prev, id, 'prev:', id)
    if first == '' then first = id end
  end
  retain(deadline)
  local previous = liveWaiter(waiter.prev, 'prev')
  return { waiter.fence, previous and math.min(holderMs, previous.deadline - now) or holderMs }
end

local function leaveQueue()
  local waiter = findWaiter(id)
  if not waiter then return end
  discard(waiter)
  if waiter.next ~= '' then notify(waiter.next) end
end
`;

/**
 * Extends the deadlines of several waiters. Key: the queue. Arguments: the TTL, then the waiters' IDs. Returns the IDs
 * that are not in the queue.
 */
export const RENEW_WAITERS: Script = script(`${QUEUE}
local deadline, absent = now + ARGV[1], {}
for i = 2, #ARGV do
  local waiter = parse(call('HGET', state, 'waiter:' .. ARGV[i]))
  if waiter then
    call('HSET', state, 'waiter:' .. ARGV[i], format(waiter.fence, deadline, waiter.permits, waiter.label))
    retain(deadline)
  else
    absent[#absent + 1] = ARGV[i]
  end
end
return absent
`);
