/** Both forms of the option `errors` compile, and the released option types still give an array. */
import { z } from "zod";
import type { ErrorClass, ListedErrors, Quorate, TaskModule, TaskOptions, TaskWork } from "../../src/index.ts";
import { ProcessTask, QuorateModule } from "../../src/nestjs/index.ts";

class Declined extends Error {}

export function define(q: Quorate, base: TaskOptions, work: TaskWork): readonly ErrorClass[] {
  const named: TaskOptions<ListedErrors> = { ...base, errors: { Declined } };
  for (const options of [base, named]) q.tasks.define("a", (input: string) => input, options);
  void q.tasks.define("a", (input) => input.length, { schema: z.string(), errors: { Declined } }).submit("a");
  q.tasks.type("a", { errors: { Declined } });
  // @ts-expect-error -- an instance is no class
  q.tasks.type("a", { errors: { Declined: new Declined() } });
  ProcessTask("a", { errors: { Declined } });
  QuorateModule.registerTask({ name: "a", errors: { Declined } });
  return [...(base.errors ?? []), ...(work.errors?.filter(({ name }) => name !== "") ?? [])];
}

export const module: TaskModule<ListedErrors> = {
  a: { handler: (_, task) => task.sleep("a", 1), errors: { Declined } },
};
