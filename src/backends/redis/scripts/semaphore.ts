/**
 * Scripts of a semaphore, and of an election, which is a semaphore of one permit whose participants have values.
 * The only key is the hash of the wait queue, which also records the holders.
 */
import { type Script, script } from "../connection/connection.ts";
import { QUEUE } from "./queue.ts";

/**
 * The prefix of an election's channel, followed by the election's key. An empty message announces that the leader or
 * its value has changed.
 */
export const LEADER_CHANNEL = "quorate:leader:";

const PERMITS = `${QUEUE}
local totals = call('HMGET', state, 'limit', 'used', 'sweep')
-- No holder expires before sweep, so most calls need not read the holders.
local limit, used, sweep = tonumber(totals[1]) or 0, tonumber(totals[2]) or 0, tonumber(totals[3]) or 0

local function findHolder(who) return parse(call('HGET', state, 'holder:' .. who)) end
local function announce() redis.pcall('PUBLISH', '${LEADER_CHANNEL}' .. state, '') end

local function grant(who, fence, deadline, permits, label)
  sweep = used == 0 and deadline or math.min(sweep, deadline)
  used = used + permits
  call('HSET', state, 'holder:' .. who, format(fence, deadline, permits, label), 'used', int(used), 'sweep', int(sweep))
  if call('HEXISTS', state, 'value:' .. who) == 1 then
    call('HSET', state, 'leader', who)
    announce()
  end
end

local function revoke(who, holder)
  used = used - holder.permits
  if call('HDEL', state, 'holder:' .. who, 'value:' .. who, 'version', 'leader') > 1 then announce() end
  call('HSET', state, 'used', int(used))
end

local function extend(holder, deadline)
  -- At maxmemory, Redis refuses a script only if its first write can allocate.
  call('PEXPIREAT', state, int(expires))
  call('HSET', state, 'holder:' .. id, format(holder.fence, deadline, holder.permits, holder.label))
  retain(deadline)
end

local function expireHolders()
  if used == 0 or now < sweep then return end
  call('HDEL', state, 'sweep')
  sweep = expires
  for _, field in ipairs(call('HKEYS', state)) do
    local who = string.match(field, '^holder:(.*)')
    if who then
      local holder = findHolder(who)
      if holder.deadline <= now then revoke(who, holder) else sweep = math.min(sweep, holder.deadline) end
    end
  end
  call('HSET', state, 'sweep', int(sweep))
end

local function admitWaiters()
  local waiter, before = liveWaiter(first, 'next'), used
  while waiter and waiter.permits <= limit - used do
    unlink(waiter)
    grant(waiter.id, waiter.fence, waiter.deadline, waiter.permits, waiter.label)
    notify(waiter.id, waiter.fence)
    waiter = liveWaiter(first, 'next')
  end
  -- The first waiter knows only its predecessor's deadline, and another holder may expire sooner.
  if waiter and used > before and limit > 1 then notify(waiter.id) end
end

expireHolders()
admitWaiters()
`;

/**
 * Acquires permits or joins the queue. Arguments: those described in `queue.ts`, then permits, limit and, for a
 * candidate, its value. Returns `{'limit', stored limit}` if the limits differ while permits are held.
 */
export const ACQUIRE_PERMITS: Script = script(`${PERMITS}
local deadline, label, permits = now + ARGV[2], ARGV[4], tonumber(ARGV[5])
if limit ~= tonumber(ARGV[6]) then
  if used > 0 then return { 'limit', int(limit) } end
  limit = tonumber(ARGV[6])
  call('HSET', state, 'limit', ARGV[6])
end
local holder = findHolder(id)
if holder then
  extend(holder, deadline)
  return holder.fence
end
local free = first == '' and permits <= limit - used
if not free and ARGV[3] == 'try' then return nil end
if ARGV[7] then call('HSETNX', state, 'value:' .. id, ARGV[7]) end
if not free then return enqueue(deadline, permits, label, 1, sweep - now) end
local fence = reserveFences(1)
retain(deadline)
grant(id, fence, deadline, permits, label)
return fence
`);

/** Extends a holder's deadline. Arguments: ID, TTL. Returns 1 if the caller holds permits. */
export const RENEW_PERMITS: Script = script(`${PERMITS}
local holder = findHolder(id)
if not holder then return 0 end
extend(holder, now + ARGV[2])
return 1
`);

/** Extends the deadlines of several holders. Arguments: the TTL, then their IDs. Returns the IDs not renewed. */
export const RENEW_HOLDERS: Script = script(`${PERMITS}
local absent = {}
for i = 2, #ARGV do
  id = ARGV[i]
  local holder = findHolder(id)
  if holder then extend(holder, now + ARGV[1]) else absent[#absent + 1] = id end
end
return absent
`);

/** Argument: ID. Releases the permits or leaves the queue. Returns 1 if the caller held permits. */
export const RELEASE_PERMITS: Script = script(`${PERMITS}
local holder = findHolder(id)
if holder then revoke(id, holder) else leaveQueue() end
admitWaiters()
return holder and 1 or 0
`);

/**
 * Sets the leader's value. Arguments: ID, value, and a version that keeps a delayed request from undoing a later one.
 * Returns 1 if the caller is the leader.
 */
export const PROCLAIM: Script = script(`${PERMITS}
if not findHolder(id) then return 0 end
if tonumber(ARGV[3]) > (tonumber(call('HGET', state, 'version')) or 0) then
  call('HSET', state, 'value:' .. id, ARGV[2], 'version', ARGV[3])
  announce()
end
return 1
`);

/** Returns the leader as `{token, value, ms until the leader could expire}`, or nil if there is no leader. */
export const READ_LEADER: Script = script(`${PERMITS}
local leader = call('HGET', state, 'leader')
if not leader then return nil end
local holder = findHolder(leader)
return { holder.fence, call('HGET', state, 'value:' .. leader), holder.deadline - now }
`);
