/** The module for `quorate worker worker.ts --schedules` and `quorate task replay worker.ts`. */
import type { TaskModule } from "quorate";
import { z } from "zod";
import { accountsIn, openDatabase } from "./database.ts";
import { createHandlers } from "./handlers.ts";
import { providerAt } from "./provider.ts";
import { classes, options } from "./tasks.ts";

const env = z.object({ DATABASE_URL: z.string(), PROVIDER_URL: z.url() }).parse(process.env);

export const quorateWorker = { classes };

const worker: TaskModule = (q) => {
  const handlers = createHandlers(q, accountsIn(openDatabase(env.DATABASE_URL)), providerAt(env.PROVIDER_URL));
  return {
    subscription: { ...options.subscription, handler: handlers.subscription, concurrency: 10 },
    monthly: { ...options.monthly, handler: handlers.monthly },
  };
};
export default worker;
