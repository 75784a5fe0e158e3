/** The functions that take the option `errors` check it, and infer a schema's types. */
import { z } from "zod";
import type { ListedErrors, Quorate, TaskOptions, TaskType } from "../../../src/index.ts";
import { ProcessTask, QuorateModule } from "../../../src/integrations/nestjs/index.ts";
import { typeOf } from "./type-of.ts";

class Declined extends Error {}

export function check(q: Quorate, either: TaskOptions<ListedErrors>): void {
  const schema = z.string().transform(Number);
  typeOf(q.tasks.type("a", { schema, errors: { Declined } })).is<TaskType<string, unknown, number>>(true);
  typeOf(q.tasks.type<string, number>("a", { errors: { Declined } })).is<TaskType<string, number>>(true);
  q.tasks.type("a", either);
  ProcessTask("a", either);
  QuorateModule.registerTask("a", { ...either, name: "b" });

  const errors = { Declined: new Declined() };
  // @ts-expect-error -- an instance is no class
  q.tasks.type("a", { schema, errors });
  // @ts-expect-error -- an instance is no class
  q.tasks.define("a", () => 1, { errors });
  // @ts-expect-error -- an instance is no class
  ProcessTask("a", { errors });
  // @ts-expect-error -- an instance is no class
  QuorateModule.registerTask({ name: "a", errors });
  // @ts-expect-error -- a misspelled option
  q.tasks.type("a", { errors: { Declined }, attemps: 1 });
}
