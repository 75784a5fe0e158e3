/** Type tests of inputs that would arrive as text. `npm run types` checks this file; it is never run. */
import type { InputArrivesAsText, NameForInput, RunningTaskHandler, TaskOptions, Tasks } from "quorate";
import { structured } from "quorate/codec";
import { z } from "zod";
import { typeOf } from "./type-of.ts";

declare const tasks: Tasks;
declare function accepts<In>(name: NameForInput<In>): void;
declare function nameFor<In>(): NameForInput<In>;

declare class Money {
  plus(other: Money): Money;
  toJSON(): string;
}
declare class Cents {
  toJSON(): number;
}
declare class Order {
  // oxlint-disable-next-line eslint/no-unused-private-class-members -- only its type is tested
  private pin: string;
  total: Money;
}
declare class Row {
  total: Money;
  toJSON(): { total: string };
}
type Any = ReturnType<typeof JSON.parse>;
type Json = string | number | null | Json[] | { [key: string]: Json };
interface Tree<Leaf> {
  children: Tree<Leaf>[];
  leaf?: Leaf;
}

typeOf(nameFor<Money>()).is<InputArrivesAsText<Money>>(true);
typeOf(nameFor<Cents | null>()).is<InputArrivesAsText<Cents>>(true);
typeOf(nameFor<{ day: Temporal.PlainDate }>()).is<InputArrivesAsText<Temporal.PlainDate>>(true);
typeOf(nameFor<{ name: string; link?: URL; body: Any; extra: unknown }>()).is<InputArrivesAsText<URL>>(true);
typeOf(nameFor<{ fee: Money | number }>()).is<InputArrivesAsText<Money>>(true);
typeOf(nameFor<{ fee: Money | "free" }>()).is<InputArrivesAsText<Money>>(true);
typeOf(nameFor<readonly [string, Money, Any]>()).is<InputArrivesAsText<Money>>(true);
typeOf(nameFor<Map<string, Set<Money[]>>>()).is<InputArrivesAsText<Money>>(true);
typeOf(nameFor<Record<string, Money>>()).is<InputArrivesAsText<Money>>(true);
typeOf(nameFor<{ [column: string]: Any; fee: Money }>()).is<InputArrivesAsText<Money>>(true);
typeOf(nameFor<Order>()).is<InputArrivesAsText<Money>>(true);
typeOf(nameFor<Tree<Money>>()).is<InputArrivesAsText<Money>>(true);

accepts<string | URL>("name");
accepts<{ fees: (Money | string | null)[]; tip?: Cents | number }>("name");
accepts<{ at: Date; bytes: Buffer; id: bigint; error: Error; format: () => Money }>("name");
accepts<Row>("name");
accepts<Tree<string>>("name");
accepts<Json>("name");
accepts<Any>("name");
accepts<unknown>("name");
accepts<void>("name");
accepts<never>("name");

// @ts-expect-error -- the handler would get a string
tasks.define("pay", (fee: Money) => fee.plus(fee));
// @ts-expect-error -- options change nothing
tasks.define("pay", async ({ fee }: { fee: Money }, task) => await task.step("pay", () => fee), { attempts: 1 });
// @ts-expect-error -- the workers would get a string
tasks.type<{ fee: Money }, null>("pay");

// Results have the type of what is stored, and a schema or a codec decides what arrives.
tasks.define("quote", (_: null): URL => new URL("https://example.com"));
tasks.define("check", (link) => link.host, { schema: z.url().transform((text) => new URL(text)) });
tasks.define("check", (link: URL, task) => `${task.id} ${link.host}`, { codec: structured() });
tasks.type<URL, null>("check", { codec: structured() });

export function defineAny<In, Out>(name: string, handler: RunningTaskHandler<In, Out>, options?: TaskOptions): void {
  tasks.define(name, handler, options);
  tasks.define(name, (input: { tenant: string; payload: In }) => input.tenant);
  tasks.type<In, Out>(name);
  tasks.type<In[], Out>(name, options);
}

export function defineConstrained<In extends { id: string }>(name: string): void {
  tasks.define(name, (input: In) => input.id);
}

export const doubled: Promise<number> = tasks.define
  .bind(tasks)("double", (count: number) => count * 2)
  .run(1);
export const forwarded = (...given: Parameters<Tasks["define"]>): unknown => tasks.define(...given);

// The manual's way to skip the check keeps the types of the input and the result.
const unchecked = tasks.define("unchecked" as never, (order: Order) => Object.keys(order));
typeOf(unchecked.run(new Order())).is<Promise<string[]>>(true);
// @ts-expect-error the input is still an Order
void unchecked.run(1);
