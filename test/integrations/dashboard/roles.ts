/** Turns on authentication, with the user root and one that has a limited role. */
import assert from "node:assert/strict";
import { connect, type Quorate } from "../../../src/index.ts";
import { quorate } from "../../cli/command.ts";

export const ANN = { name: "ann", password: "secret" };

export function run(words: string, endpoints: readonly string[]): ReturnType<typeof quorate> {
  return quorate([...words.split(" "), "--command-timeout", "1m", "--endpoints", endpoints.join()]);
}

/**
 * Returns a client of root.
 * @param grants the arguments of `quorate role grant-permission`
 */
export async function limitAnn(endpoints: readonly string[], grants: readonly string[]): Promise<Quorate> {
  for (const words of [
    "user add root:r",
    "role add root",
    "user grant-role root root",
    "role add limited",
    ...grants.map((grant) => `role grant-permission limited ${grant}`),
    `user add ${ANN.name}:${ANN.password}`,
    `user grant-role ${ANN.name} limited`,
    "auth enable",
  ])
    assert.equal((await run(words, endpoints)).code, 0, words);
  return await connect(endpoints, { user: { name: "root", password: "r" }, timeoutMs: 60_000, sessionTtlMs: 600_000 });
}
