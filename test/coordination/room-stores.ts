/** The stores on which routing is tested and measured. */
import { ClusterUnderTest } from "../support/cluster.ts";
import { POSTGRES, PostgresServer } from "../support/postgres-server.ts";
import { missing } from "../support/programs.ts";

export interface RoomStore extends AsyncDisposable {
  readonly url: string;
}

export const STORES = {
  member: {
    missing: (): false => false,
    start: async (): Promise<RoomStore> => {
      const cluster = await ClusterUnderTest.start({ size: 1, target: "quorate" });
      return { url: cluster.endpoints[0] as string, [Symbol.asyncDispose]: () => cluster.stop() };
    },
  },
  postgres: {
    missing: (): string | false => missing(POSTGRES),
    start: async (): Promise<RoomStore> => {
      const server = await PostgresServer.start();
      return { url: server.connectionString, [Symbol.asyncDispose]: () => server.stop() };
    },
  },
} as const;
