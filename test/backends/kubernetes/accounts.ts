/** Creates service accounts and roles on a test's API server. */
import assert from "node:assert/strict";
import { eventually } from "../../support/eventually.ts";
import type { ApiServer } from "./server.ts";

const RBAC = "rbac.authorization.k8s.io";
export const ALL_VERBS: readonly string[] = ["get", "list", "watch", "create", "update", "delete"];

export interface LeaseRule {
  readonly verbs: readonly string[];
  readonly resourceNames?: readonly string[];
}

/** Creates a service account, and returns its user name and a token. */
export async function createAccount(
  server: ApiServer,
  namespace: string,
  name: string,
): Promise<{ user: string; token: string }> {
  const accounts = `/api/v1/namespaces/${namespace}/serviceaccounts`;
  await server.call("POST", accounts, { metadata: { name } });
  const { status } = await server.call<{ status: { token: string } }>("POST", `${accounts}/${name}/token`, {
    spec: {},
  });
  return { user: `system:serviceaccount:${namespace}:${name}`, token: status.token };
}

/** Creates a Role or RoleBinding. */
export async function apply(
  server: ApiServer,
  object: { kind: string; metadata: { namespace: string }; [field: string]: unknown },
): Promise<void> {
  await server.call(
    "POST",
    `/apis/${RBAC}/v1/namespaces/${object.metadata.namespace}/${object.kind.toLowerCase()}s`,
    object,
  );
}

/**
 * Grants `user` the rules on Leases in the `default` namespace, and waits until they apply. The wait checks the first
 * rule, which therefore must not have `resourceNames`.
 */
export async function grant(
  server: ApiServer,
  user: string,
  rules: readonly LeaseRule[] = [{ verbs: ALL_VERBS }],
): Promise<void> {
  const metadata = { name: user, namespace: "default" };
  const leases = { apiGroups: ["coordination.k8s.io"], resources: ["leases"] };
  await apply(server, { kind: "Role", metadata, rules: rules.map((rule) => ({ ...leases, ...rule })) });
  await apply(server, {
    kind: "RoleBinding",
    metadata,
    roleRef: { kind: "Role", name: user },
    subjects: [{ kind: "User", name: user }],
  });
  await untilAllowed(server, user, "default", rules[0]?.verbs[0]);
}

/** Waits until `user` is allowed to use `verb` on Leases. The authorizer learns of new roles asynchronously. */
export function untilAllowed(server: ApiServer, user: string, namespace: string, verb = "get"): Promise<void> {
  const spec = { user, resourceAttributes: { namespace, verb, group: "coordination.k8s.io", resource: "leases" } };
  const path = "/apis/authorization.k8s.io/v1/subjectaccessreviews";
  const check = async (): Promise<void> =>
    assert.ok((await server.call<{ status: { allowed: boolean } }>("POST", path, { spec })).status.allowed);
  return eventually(`${user} may ${verb} leases`, check, { withinMs: 15_000 });
}
