/** The types of the HTTP API, shared with the browser application in dashboard/. */
import type { Action, NoInput, Query } from "./route.ts";
import type * as routes from "./routes/index.ts";
import type { KeyRange } from "./write-permissions.ts";

export interface SessionInfo {
  readonly readOnly: boolean;
  /** Where the user may write. Absent if that is everywhere, or unknown. */
  readonly writable?: readonly KeyRange[];
  /** The user who logged in through the dashboard. */
  readonly user: string | null;
  /** True if the cluster requires authentication and no user is logged in. */
  readonly loginRequired: boolean;
}

export type { ErrorBody } from "./http.ts";

type Routes = typeof routes & {
  readonly session: Query<NoInput, SessionInfo>;
  readonly login: Action<{ name: string; password: string }, SessionInfo>;
  readonly logout: Action<NoInput, null>;
};

type NameOf<Kind> = { [Name in keyof Routes]: Routes[Name] extends { kind: Kind } ? Name : never }[keyof Routes];

export type QueryName = NameOf<"query">;
export type ActionName = NameOf<"action">;
export type RouteName = QueryName | ActionName;
export type Input<Name extends RouteName> = Parameters<Routes[Name]["run"]>[0];
export type Output<Name extends RouteName> = Awaited<ReturnType<Routes[Name]["run"]>>;
