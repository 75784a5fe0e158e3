/** Gives the producers and the handler of a task type or queue the same options. */
import { isDeepStrictEqual } from "node:util";
import type { ModulesContainer } from "@nestjs/core";
import { invalidArgument } from "../../shared/arguments/check.ts";

export interface Registration {
  readonly kind: "task" | "queue";
  readonly name: string;
  readonly options: object;
}

/** The token under which each `registerTask` or `registerQueue` module provides its registrations. */
export const REGISTRATIONS: unique symbol = Symbol("Quorate registrations");

export const REGISTER_METHOD = { task: "registerTask", queue: "registerQueue" } as const;

/**
 * Returns the options that the application registers for a name, or null if no module registers it. Any number of
 * modules can register the name alone.
 * @throws QuorateError `INVALID_ARGUMENT` if two modules give different options
 */
export function registeredOptions(modules: ModulesContainer, kind: Registration["kind"], name: string): object | null {
  // Nest scans all modules before it instantiates any, and a value provider has its instance from the start.
  const registered = [...modules.values()]
    .flatMap((module) => (module.providers.get(REGISTRATIONS)?.instance ?? []) as readonly Registration[])
    .filter((registration) => registration.kind === kind && registration.name === name);
  if (registered.length === 0) return null;
  const [first = {}, ...others] = registered.map(({ options }) => options).filter((one) => Object.keys(one).length > 0);
  if (others.every((options) => isDeepStrictEqual(options, first))) return first;
  throw invalidArgument(
    `QuorateModule.${REGISTER_METHOD[kind]}: ${JSON.stringify(name)} is registered with different options: give them in one module, and only the name in the others`,
  );
}
