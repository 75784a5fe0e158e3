import type { ZooKeeperDialect } from "./layout.ts";
import type { Session } from "./session.ts";

/** The parts of the client that the recipes use. */
export interface Context {
  readonly dialect: ZooKeeperDialect;
  /** Returns the current session, or a new one if that has ended. */
  session(): Session;
}
