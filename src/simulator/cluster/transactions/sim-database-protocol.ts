/**
 * The requests (tagged by `op`) and responses (tagged by `is`) of a simulated database. They cross the simulated
 * network as JSON, so changing the length of a name or string can change a seed's run.
 */
import type { Method } from "../../../shared/wire/methods.ts";
import type { Balance, ReadWriteSet } from "./sim-database-state.ts";

export type DatabaseRequest =
  | { readonly op: "read"; readonly accounts: readonly string[] }
  | { readonly op: "prepare" | "commitAlone"; readonly name: string; readonly share: ReadWriteSet }
  | { readonly op: "commit" | "abort"; readonly name: string; readonly by: string }
  | { readonly op: "readRecord"; readonly name: string }
  | { readonly op: "replaceRecord"; readonly name: string; readonly expected: string | null; readonly next: string }
  | { readonly op: "deleteRecords"; readonly names: readonly string[] }
  | { readonly op: "listRecords" }
  | { readonly op: "inDoubt" };

export type DatabaseResponse =
  | { readonly is: "done" }
  | { readonly is: "record differs" }
  | { readonly is: "records"; readonly records: readonly (readonly [name: string, text: string])[] }
  | { readonly is: "balances"; readonly balances: readonly (readonly [account: string, balance: Balance])[] }
  | { readonly is: "in doubt"; readonly names: readonly string[] }
  | { readonly is: "refused"; readonly reason: string };

const encode = (value: unknown): Uint8Array => new TextEncoder().encode(JSON.stringify(value));
const decode = (bytes: Uint8Array): unknown => JSON.parse(new TextDecoder().decode(bytes));

export const databaseMethod: Method<DatabaseRequest, DatabaseResponse> = {
  path: "/vault",
  repeatable: false,
  encode,
  decode: (bytes) => decode(bytes) as DatabaseResponse,
};

export const encodeResponse: (response: DatabaseResponse) => Uint8Array = encode;

export function decodeRequest(bytes: Uint8Array): DatabaseRequest {
  return decode(bytes) as DatabaseRequest;
}
