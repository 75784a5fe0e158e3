import { checkOptions } from "../../shared/arguments/check.ts";
import type { CallOptions } from "../connection/store.ts";
import { wholeNumber } from "../coordination/counter.ts";
import type { DistributedCounter } from "../coordination/interfaces.ts";
import { described } from "../kv/names.ts";
import type { CounterDriver } from "./driver.ts";
import { CALL } from "./option-rules.ts";
import { bounded, type Runtime } from "./runtime.ts";

/** A counter over a driver. */
export class BackendCounter implements DistributedCounter {
  readonly name: string;
  readonly #runtime: Runtime;
  readonly #driver: CounterDriver;
  readonly #what: string;

  constructor(runtime: Runtime, driver: CounterDriver, name: string) {
    this.name = name;
    this.#runtime = runtime;
    this.#driver = driver;
    this.#what = described("counter", name);
  }

  async get(options?: CallOptions): Promise<bigint> {
    options = checkOptions("counter.get", options, CALL);
    return await this.#runtime.read(this.#what, options, (ctx) => this.#driver.get(ctx));
  }

  add(delta: bigint | number = 1n, options?: CallOptions): Promise<bigint> {
    return this.#write("add", delta, options);
  }

  set(value: bigint | number, options?: CallOptions): Promise<bigint> {
    return this.#write("set", value, options);
  }

  async #write(method: "add" | "set", given: bigint | number, options: CallOptions | undefined): Promise<bigint> {
    options = checkOptions(`counter.${method}`, options, CALL);
    const amount = wholeNumber(given, this.#what);
    return await this.#runtime.call(this.#what, bounded(options), (ctx) =>
      this.#runtime.write(this.#what, ctx, () => this.#driver[method](amount, ctx)),
    );
  }
}
