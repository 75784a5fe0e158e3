/** What each kind of activity does. Text that it returns is compared, and so is the code of an error that it throws. */
import { type Actor, stall, whenRunning } from "./actor.ts";
import { lead, locate, lock, observe, own } from "./holders.ts";
import { admit, exhaust, hammer } from "./limiters.ts";
import type { Kind } from "./scenario.ts";
import { register, watch } from "./services.ts";

export const ACTIVITIES: Readonly<Record<Kind, (actor: Actor) => Promise<unknown>>> = {
  lock,
  lead,
  observe,
  own,
  locate,
  admit,
  hammer,
  exhaust,
  register,
  watch,
  stall: async ({ app, process, activity }) => stall(app, process, activity.forMs ?? 0),
  outage: async ({ process, activity }) => {
    process.isDisturbed = true;
    process.store.faults.refuse(activity.forMs ?? 0);
  },
  crash: async ({ app, process }) => {
    app.retire(process);
    process.machine.kill();
  },
  close: async ({ app, process, report }) => {
    app.retire(process);
    await whenRunning(process);
    await report.timed("close", () => process.q.close());
  },
};
