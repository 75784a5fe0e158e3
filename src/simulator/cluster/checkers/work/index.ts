/** Checkers for queues, tasks and schedules. Like the other checkers, each is a pure function in its own file. */
import type { WorkChecker } from "../../work/history.ts";
import { admission } from "./admission.ts";
import { attempts } from "./attempts.ts";
import { checkpoints } from "./checkpoints.ts";
import { deduplication } from "./deduplication.ts";
import { holders } from "./holders.ts";
import { keyOrder } from "./key-order.ts";
import { messages } from "./messages.ts";
import { oneHolder } from "./one-holder.ts";
import { schedules } from "./schedules.ts";
import { tasks } from "./tasks.ts";

export const workCheckers: readonly WorkChecker[] = [
  messages,
  holders,
  oneHolder,
  keyOrder,
  deduplication,
  attempts,
  tasks,
  admission,
  checkpoints,
  schedules,
];
