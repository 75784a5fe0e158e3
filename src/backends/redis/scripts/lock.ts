/**
 * Scripts of a lock. The holder is stored as the string `quorate:<id>:<token>:<label>`, at the same key that native
 * Redis lock clients use.
 */
import { type Script, script } from "../connection/connection.ts";
import { QUEUE, RETENTION_MS } from "./queue.ts";

/** Native Redis lock clients do not publish their releases, so the first waiter polls at this interval. */
const NATIVE_POLL_MS = 50;
/** A wait queue counts as busy for this many ms after a waiter joins. */
const BUSY_MS = 50;
/** The size limit of the `unsaved` field. It allows at most three waiters to be missing from the AOF. */
const UNSAVED_BYTES = 500;

const HOLDER = `
local key, ownPrefix = KEYS[#KEYS], 'quorate:' .. ARGV[1] .. ':'
local holder = redis.call('GET', key)
local function holds() return holder and string.sub(holder, 1, #ownPrefix) == ownPrefix end
`;

const HAND_OVER = `${QUEUE}
local function handOver()
  local waiter = liveWaiter(first, 'next')
  if not waiter then return false end
  unlink(waiter)
  holder = 'quorate:' .. waiter.id .. ':' .. waiter.fence .. ':' .. waiter.label
  call('SET', key, holder, 'PX', int(waiter.deadline - now))
  notify(waiter.id, waiter.fence)
  return true
end
`;

/** A Lua fragment that takes the lock if it is free, and then returns the fencing token. */
const TAKE_FREE = `
if call('SET', KEYS[2], 'quorate:' .. id .. ':' .. fence .. ':' .. ARGV[4], 'NX', 'PX', ARGV[2]) then
  call('HSET', state, 'fence', fence)
  return fence
end
`;

/**
 * Appends a new waiter to a busy queue without an fsync, which would delay the next handover. The write reaches replicas
 * but not the AOF. It is also recorded in `unsaved`, which `QUEUE` replays before any other write. So the AOF always
 * has a consistent queue, and has every token before it is granted. A waiter that a restart loses joins again.
 */
const JOIN_BUSY = `
local entries = call('HMGET', state, 'waiter:' .. id, 'waiter:' .. last, 'unsaved')
local unsaved = entries[3] or ''
local lastMs = string.match(entries[2], ' (%d+)') - now
local holderId = string.match(call('GET', KEYS[2]) or '', '^quorate:([^:]*)')
if holderId and holderId ~= id and not entries[1] and lastMs > 0 and #unsaved < ${UNSAVED_BYTES} then
  local left = call('PTTL', KEYS[2])
  local fields = { 'waiter:' .. id, fence .. string.format(' %.0f 1 ', now + ARGV[2]) .. ARGV[4], 'fence', fence,
    'prev:' .. id, last, 'next:' .. id, '', 'next:' .. last, id, 'prev:', id }
  -- A server that refuses this writes to its AOF as usual. One command, because a MULTI would reach the AOF.
  pcall(redis.set_repl, redis.REPL_REPLICA)
  call('HSET', state, 'unsaved', unsaved .. cmsgpack.pack(unpack(fields)), unpack(fields))
  return { fence, left < 0 and lastMs or math.min(left, lastMs) }
end
`;

/**
 * Fast paths of the acquire script. They apply if the caller reserves one fencing token, the server's time can serve as
 * that token, and the hash's expiry need not be extended. They come before the helper functions, to save the cost of
 * defining those on every run.
 */
const FAST_PATHS = `
do
  local call, state, id = redis.call, KEYS[1], ARGV[1]
  local header = call('HMGET', state, 'prev:', 'fence', 'expires')
  if header[3] and ARGV[5] == '1' then
    local time = call('TIME')
    local fence = time[1] .. string.sub('00000' .. time[2], -6)
    local micros = fence + 0
    local now, sinceLastToken = math.floor(micros / 1000), micros - header[2]
    if sinceLastToken > 0 and now + ARGV[2] + ${RETENTION_MS} <= header[3] + 0 then
      local last = header[1] or ''
      if last == '' then ${TAKE_FREE}
      elseif ARGV[3] == 'wait' and sinceLastToken < ${BUSY_MS * 1_000} then ${JOIN_BUSY}
      end
    end
  end
end
`;

/**
 * Acquires the lock or joins its queue. Keys: queue, lock. Arguments: those described in `queue.ts`, then the number of
 * fencing tokens to reserve. A waiter's reply has a third element if the lock's key has no expiry.
 */
export const ACQUIRE_LOCK: Script = script(`${FAST_PATHS}${HOLDER}${HAND_OVER}
local ttl = tonumber(ARGV[2])
if not holder and not handOver() then
  local fence = reserveFences(ARGV[5])
  retain(now + ttl)
  call('SET', key, ownPrefix .. fence .. ':' .. ARGV[4], 'PX', ARGV[2])
  return fence
end
if holds() then
  call('PEXPIRE', key, ARGV[2])
  return string.match(holder, '%d+', #ownPrefix + 1)
end
if ARGV[3] == 'try' then return nil end
local left = call('PTTL', key)
local reply = enqueue(now + ttl, 1, ARGV[4], ARGV[5], left < 0 and ttl or left)
if first == id and string.sub(holder, 1, 8) ~= 'quorate:' then reply[2] = math.min(reply[2], ${NATIVE_POLL_MS}) end
if left == -1 then reply[3] = 1 end
return reply
`);

/**
 * Renews the lock. Key: lock. Arguments: ID, TTL. Returns 1 if the caller holds the lock. The script uses only one key,
 * so it can run during a slot migration.
 */
export const RENEW_LOCK: Script = script(`${HOLDER}
return holds() and redis.call('PEXPIRE', key, ARGV[2]) or 0
`);

/** Keys: queue, lock. Argument: ID. Returns 1 if the caller holds the lock. It writes nothing, so it needs no fsync. */
export const HOLDS_LOCK: Script = script(`${HOLDER}
return holds() and 1 or 0
`);

/** Renews several locks. Keys: the locks. Arguments: the TTL, then an ID for each key. Returns the IDs not renewed. */
export const RENEW_LOCKS: Script = script(`
local absent = {}
for i, key in ipairs(KEYS) do
  local holder, prefix = redis.pcall('GET', key), 'quorate:' .. ARGV[i + 1] .. ':'
  if type(holder) == 'string' and string.sub(holder, 1, #prefix) == prefix then
    redis.call('PEXPIRE', key, ARGV[1])
  else
    absent[#absent + 1] = ARGV[i + 1]
  end
end
return absent
`);

/** Keys: queue, lock. Argument: ID. Releases the lock or leaves the queue. Returns 1 if the caller held the lock. */
export const RELEASE_LOCK: Script = script(`${HOLDER}
if holds() and (redis.call('HGET', KEYS[1], 'next:') or '') == '' then return redis.call('DEL', key) end
${HAND_OVER}
if holds() then
  if not handOver() then call('DEL', key) end
  return 1
end
leaveQueue()
if not holder then handOver() end
return 0
`);
