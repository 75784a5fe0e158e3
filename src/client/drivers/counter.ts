import { checkOptions } from "../../shared/arguments/check.ts";
import type { CallOptions } from "../connection/store.ts";
import { toBigInt } from "../coordination/counter.ts";
import type { DistributedCounter } from "../coordination/interfaces.ts";
import { describeNamed } from "../kv/names.ts";
import type { CounterDriver } from "./driver.ts";
import { CALL } from "./option-rules.ts";
import { bounded, type Runtime } from "./runtime.ts";

/** A counter built on a backend's driver. */
export class BackendCounter implements DistributedCounter {
  readonly name: string;
  readonly #runtime: Runtime;
  readonly #driver: CounterDriver;
  readonly #description: string;

  constructor(runtime: Runtime, driver: CounterDriver, name: string) {
    this.name = name;
    this.#runtime = runtime;
    this.#driver = driver;
    this.#description = describeNamed("counter", name);
  }

  async get(options?: CallOptions): Promise<bigint> {
    options = checkOptions("counter.get", options, CALL);
    return await this.#runtime.read(this.#description, options, (ctx) => this.#driver.get(ctx));
  }

  add(delta: bigint | number = 1n, options?: CallOptions): Promise<bigint> {
    return this.#write("add", delta, options);
  }

  set(value: bigint | number, options?: CallOptions): Promise<bigint> {
    return this.#write("set", value, options);
  }

  async #write(method: "add" | "set", given: bigint | number, options: CallOptions | undefined): Promise<bigint> {
    options = checkOptions(`counter.${method}`, options, CALL);
    const amount = toBigInt(given, this.#description);
    return await this.#runtime.call(this.#description, bounded(options), (ctx) =>
      this.#runtime.write(this.#description, ctx, () => this.#driver[method](amount, ctx)),
    );
  }
}
