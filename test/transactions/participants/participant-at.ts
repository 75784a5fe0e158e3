/**
 * Creates participants for the test databases. This module starts no servers and installs no signal handlers, so child
 * processes that tests kill can use it.
 */
import type { CallOptions } from "../../../src/client/connection/store.ts";
import { mariadb } from "../../../src/transactions/databases/mariadb/mariadb.ts";
import { postgres } from "../../../src/transactions/databases/postgres/postgres.ts";
import type { Participant } from "../../../src/transactions/participant.ts";

export type DatabaseKind = "PostgreSQL" | "MariaDB" | "MySQL";

/** The part of a branch handle that all the databases have in common. */
export interface Statements {
  query(text: string, values?: readonly unknown[], call?: CallOptions): Promise<{ readonly rows: readonly object[] }>;
}

export type AnyParticipant = Participant<Statements> & { close(): Promise<void> };

/** Creates a participant with its own pool, for the database at `port` on 127.0.0.1. */
export function participantAt(kind: DatabaseKind, name: string, port: number, connections: number): AnyParticipant {
  switch (kind) {
    case "PostgreSQL":
      return postgres(name, { connectionString: `postgres://quorate@127.0.0.1:${port}/postgres`, max: connections });
    case "MariaDB":
    case "MySQL":
      return mariadb(name, {
        host: "127.0.0.1",
        port,
        user: "root",
        database: "bank",
        connectionLimit: connections,
      });
  }
}
