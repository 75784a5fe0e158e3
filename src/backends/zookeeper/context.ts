import type { ZooKeeperDialect } from "./layout.ts";
import type { Sessions } from "./sessions.ts";

/** The parts of the client that the recipes use. */
export interface Context {
  readonly dialect: ZooKeeperDialect;
  readonly sessions: Sessions;
}
