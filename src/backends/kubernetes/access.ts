/**
 * Checks the client's permissions and namespace during `connect`. Without this check, a missing `update` or `watch`
 * permission would surface only once a lock is held or contended.
 */

import { hasCode } from "../../client/context/operation-context.ts";
import { permissionDenied } from "../../client/drivers/errors.ts";
import type { Api } from "./api.ts";
import { GROUP, leasesPath } from "./layout.ts";

const REQUIRED_VERBS = ["get", "list", "watch", "create", "update"];

type Rule = Partial<Record<"apiGroups" | "resources" | "verbs", readonly string[]>>;

export async function checkAccess(api: Api, namespace: string, source: string): Promise<void> {
  const review = async <T>(resource: string, spec: object): Promise<T> => {
    const { object } = await api.request<{ status: T }>("POST", `/apis/authorization.k8s.io/v1/${resource}`, { spec });
    return object.status;
  };
  // The rules review includes rules that are limited to some Lease names, but omits what a webhook authorizer allows.
  // Verbs that it does not list are therefore checked individually below.
  const { resourceRules } = await review<{ resourceRules: Rule[] | null }>("selfsubjectrulesreviews", { namespace });
  const rules = (resourceRules ?? []).filter(
    (rule) => covers(rule.apiGroups, GROUP) && covers(rule.resources, "leases"),
  );
  const missing: string[] = [];
  for (const verb of REQUIRED_VERBS) {
    if (rules.some((rule) => covers(rule.verbs, verb))) continue;
    const resourceAttributes = { namespace, group: GROUP, resource: "leases", verb };
    const { allowed } = await review<{ allowed: boolean }>("selfsubjectaccessreviews", { resourceAttributes });
    if (!allowed) missing.push(verb);
  }
  if (missing.length > 0) {
    const denied = `${source} is forbidden to ${missing.join(", ")} leases.${GROUP} in namespace "${namespace}"`;
    throw permissionDenied(`${denied}: check the namespace, and grant the missing verbs with an RBAC Role`);
  }
  try {
    // Create a Lease as a dry run, because the server reports a missing namespace only for writes.
    await api.request("POST", `${leasesPath(namespace)}?dryRun=All`, { metadata: { generateName: "quorate-" } });
  } catch (error) {
    // A quota or admission policy may refuse this Lease and still allow the application's.
    if (!hasCode(error, "PERMISSION_DENIED", "FAILED_PRECONDITION")) throw error;
  }
}

function covers(names: readonly string[] | undefined, name: string): boolean {
  return names?.some((one) => one === name || one === "*") ?? false;
}
