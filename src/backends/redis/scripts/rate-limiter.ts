/**
 * Scripts of rate limiters, by the rules in `rate-limit/conflict.ts`. The arguments from the third are the limit, the
 * window, `shortestWindowMs`, `longestWaitMs`, and a cost or duration.
 *
 * The fields `value` and `settings` describe the main window, which ends with the key. If there are further windows,
 * `others` lists them, `ends` has the main window's end, and the key expires with the last window. Releases 0.1 and 0.2
 * read neither field. A pause is a further window that is full for every limit, so later releases obey it.
 */
import { MAX_WINDOWS } from "../../../client/coordination/rate-limit/conflict.ts";
import { type Script, script } from "../connection/connection.ts";
import { DEDUPLICATE } from "./counter.ts";

/** A waiter checks this often whether a pause has been ended early. */
const PAUSE_POLL_MS = 1_000;

const WINDOWS = `${DEDUPLICATE}
local own, limit, amount, FULL = ARGV[3] .. ' ' .. ARGV[4], ARGV[3] + 0, ARGV[7] + 0, '${Number.MAX_SAFE_INTEGER}'
local fields = call('HMGET', key, 'settings', 'ends', 'others')
local windows, main, pausedUntil = {}
local function add(count, settings, ends)
  if ends < now then return nil end
  windows[#windows + 1] = { count = count, settings = settings, ends = ends }
  return windows[#windows]
end
if stored[1] then main = add(value + 0, fields[1] or own, tonumber(fields[2]) or now + math.max(call('PTTL', key), 0)) end
for count, settings, ends in string.gmatch(fields[3] or '', '(%d+) (%d+ %d+) (%d+)') do
  if count ~= FULL then add(count + 0, settings, ends + 0) elseif ends + 0 >= now then pausedUntil = ends + 0 end
end

-- Returns the cost that still fits in a window, and whether the window serves the caller.
local function freeIn(window)
  local itsLimit, itsMs = string.match(window.settings, '(%d+) (%d+)')
  local serves = itsMs + 0 >= ARGV[5] + 0 and (itsLimit + 0 <= limit or window.ends - now <= ARGV[6] + 0)
  return math.max(0, (serves and limit or math.max(limit, itsLimit + 0)) - window.count), serves
end

-- Returns the entries of 'others' with a cost added, and the end of the last window.
local function othersWith(cost)
  local others, last = {}, 0
  for _, window in ipairs(windows) do
    if window ~= main then others[#others + 1] = int(window.count + cost) .. ' ' .. window.settings .. ' ' .. int(window.ends) end
    last = math.max(last, window.ends)
  end
  return others, last
end
`;

/**
 * Counts a cost. Returns '0' if it is admitted, or else the ms to wait. If an open window has other settings, returns
 * `{that result, its settings}`.
 */
export const ADMIT: Script = script(`${WINDOWS}
if pausedUntil then return int(math.min(pausedUntil - now + 1, ${PAUSE_POLL_MS})) end
local isServed, differing, opened = false
local function reply(result) return differing and { result, differing } or result end
for _, window in ipairs(windows) do
  if window.settings ~= own then differing = window.settings end
  local free, serves = freeIn(window)
  if free < amount then return reply(int(window.ends - now + 1)) end
  isServed = isServed or serves
end
if not (main and isServed) then
  if main and #windows >= ${MAX_WINDOWS} then return reply(int(main.ends - now + 1)) end
  opened = add(0, own, now + ARGV[4])
  main = main or opened
end

local others, last = othersWith(amount)
commit(int(main.count + amount), '0')
if opened == main then call('HSET', key, 'settings', own) end
if fields[2] or #others > 0 then call('HSET', key, 'ends', int(main.ends), 'others', table.concat(others, ',')) end
if opened then call('PEXPIRE', key, int(last - now)) end
return reply('0')
`);

/** Extends the pause to a duration from now, or ends it if that is 0. Returns '0'. */
export const PAUSE: Script = script(`${WINDOWS}
if amount == 0 and not pausedUntil then return '0' end
local others, last = othersWith(0)
if amount > 0 then
  pausedUntil = math.max(pausedUntil or 0, now + amount)
  others[#others + 1] = FULL .. ' ' .. own .. ' ' .. int(pausedUntil)
  last = math.max(last, pausedUntil)
end
call('HSET', key, 'ends', int(main and main.ends or 0), 'others', table.concat(others, ','))
call('PEXPIRE', key, int(math.max(last - now, 1)))
return '0'
`);

/** Returns `{remaining, resetMs, '1' if paused}`, as in `RateLimiterStatus`. */
export const RATE_STATUS: Script = script(`${WINDOWS}
local least, ends, isServed = pausedUntil and 0 or limit, pausedUntil, false
local function bound(free, itsEnd)
  if free < least then least, ends = free, itsEnd elseif free == least then ends = math.max(ends or 0, itsEnd) end
end
for _, window in ipairs(windows) do
  local free, serves = freeIn(window)
  bound(free, window.ends)
  isServed = isServed or serves
end
if main and not isServed and #windows >= ${MAX_WINDOWS} then bound(0, main.ends) end
return { int(least), int(ends and ends - now + 1 or 0), pausedUntil and '1' or '0' }
`);
