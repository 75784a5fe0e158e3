/** Release 0.10, whose workers write the state that these tests open. No fixture has that state. */
import { checkOut, importEntryPoint, missingHistory, V0_10 } from "../releases.ts";

export const skip: string | false = missingHistory(V0_10[0]);
/** It stores different state with each of these client options. */
export const CLIENTS = [
  { title: "0.10 without defaults", options: {} },
  { title: "0.10 with defaults", options: { defaults: "0.8" } },
] as const;

export function importRelease<T>(): Promise<T> {
  return importEntryPoint(checkOut(V0_10[0], ["src", "package.json"]), "./core");
}
