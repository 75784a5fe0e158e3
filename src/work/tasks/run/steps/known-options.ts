/** A step that an earlier run has started must continue, whatever else its call passes. `Actions.checkNew` rejects the rest. */
import { isContext } from "../../../../shared/arguments/context.ts";

/** Returns only the options that are in `spec`. Any other value than an object is left for the check to reject. */
export function knownOptions<Options>(options: Options, spec: object): Options {
  if (typeof options !== "object" || options === null) return options;
  const names = isContext(options) ? [] : Object.keys(spec);
  return Object.fromEntries(names.map((name) => [name, Reflect.get(options, name)])) as Options;
}
