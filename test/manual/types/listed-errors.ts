/** Both forms of the option `errors` compile, with and without the type argument `ListedErrors`. */
import { z } from "zod";
import type { ListedErrors, Quorate, TaskModule, TaskOptions } from "../../../src/index.ts";
import { ProcessTask, QuorateModule } from "../../../src/integrations/nestjs/index.ts";

class Declined extends Error {}

export function define(q: Quorate, base: TaskOptions): void {
  const named: TaskOptions<ListedErrors> = { ...base, errors: { Declined } };
  const bare: TaskOptions = { errors: { Declined } };
  for (const options of [base, named, bare, { errors: [Declined] }])
    q.tasks.define("a", (input: string) => input, options);
  void q.tasks.define("a", (input) => input.length, { schema: z.string(), errors: { Declined } }).submit("a");
  q.tasks.type("a", { errors: { Declined } });
  // @ts-expect-error -- an instance is no class
  q.tasks.type("a", { errors: { Declined: new Declined() } });
  ProcessTask("a", { errors: { Declined } });
  QuorateModule.registerTask({ name: "a", errors: { Declined } });
}

export const module: TaskModule<ListedErrors> = {
  a: { handler: (_, task) => task.sleep("a", 1), errors: { Declined } },
};
