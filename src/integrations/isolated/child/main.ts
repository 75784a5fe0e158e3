/** The entry point of a child process and of its watchdog thread. */
import { isMainThread, workerData } from "node:worker_threads";
import { serve } from "./serve.ts";
import { watch } from "./watchdog.ts";

// `../launch.ts` sets the property.
if (isMainThread) void serve(Reflect.get(process, "quorateSetup"));
else watch(workerData);
