/**
 * Scripts that list holders and waiters, as `{holds, token, permits, label}` in no particular order. They write nothing,
 * so they also run while Redis refuses writes.
 */
import { type Script, script } from "../connection/connection.ts";
import { PRELUDE } from "./queue.ts";

/** A native client's value serves as its label, up to this length. */
const NATIVE_LABEL_BYTES = 128;

const LIST = `${PRELUDE}
local found = {}
for _, field in ipairs(call('HKEYS', KEYS[1])) do
  local role = string.sub(field, 1, 7)
  if role == 'holder:' or role == 'waiter:' then
    local fence, deadline, permits, label = string.match(call('HGET', KEYS[1], field), '(%d+) (%d+) (%d+) (.*)')
    if deadline + 0 > now then found[#found + 1] = { role == 'holder:' and 1 or 0, fence, permits + 0, label } end
  end
end
`;

/** Key: the semaphore. */
export const PERMIT_CONTENDERS: Script = script(`${LIST}
return found
`);

/** Keys: queue, lock. A native holder has the token 0. */
export const LOCK_CONTENDERS: Script = script(`${LIST}
local holder = call('GET', KEYS[2])
if holder then
  local fence, label = string.match(holder, '^quorate:[^:]*:(%d+):(.*)')
  found[#found + 1] = { 1, fence or '0', 1, label or string.sub(holder, 1, ${NATIVE_LABEL_BYTES}) }
end
return found
`);
