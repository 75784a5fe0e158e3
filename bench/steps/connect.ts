import { connect } from "../../src/api/connect.ts";
import type { Quorate } from "../../src/api/quorate.ts";
import { connect as connectToPostgres } from "../../src/backends/postgres/index.ts";
import { CONNECT_OPTIONS } from "../postgres/subjects.ts";

/** @param address a PostgreSQL URL, or a member's endpoint */
export function connectTo(address: string): Promise<Quorate> {
  return address.startsWith("postgres:")
    ? connectToPostgres(address, CONNECT_OPTIONS)
    : connect(address, CONNECT_OPTIONS);
}
