import { connect as connectToPostgres } from "../../src/backends/postgres/index.ts";
import { connect } from "../../src/client/api/connect.ts";
import type { Quorate } from "../../src/client/api/quorate.ts";
import { CONNECT_OPTIONS } from "../postgres/subjects.ts";

/** @param address a PostgreSQL URL, or a member's endpoint */
export function connectTo(address: string): Promise<Quorate> {
  return address.startsWith("postgres:")
    ? connectToPostgres(address, CONNECT_OPTIONS)
    : connect(address, CONNECT_OPTIONS);
}
