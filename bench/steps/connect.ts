import { connect } from "../../src/client/api/connect.ts";
import type { Quorate } from "../../src/client/api/quorate.ts";
import { connect as connectToPostgres } from "../../src/client/backends/postgres/index.ts";
import { TIMEOUTS } from "../postgres/subjects.ts";

const OPTIONS = { ...TIMEOUTS, defaults: "0.8" } as const;

/** @param address a PostgreSQL URL, or a member's endpoint */
export function connectTo(address: string): Promise<Quorate> {
  return address.startsWith("postgres:") ? connectToPostgres(address, OPTIONS) : connect(address, OPTIONS);
}
