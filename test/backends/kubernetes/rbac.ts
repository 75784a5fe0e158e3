import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { it } from "node:test";
import { parseAllDocuments } from "yaml";
import type { KubernetesClient } from "../../../src/backends/kubernetes/index.ts";
import type { LeaseObject } from "../../../src/backends/kubernetes/layout.ts";
import { ALL_VERBS, apply, createAccount, grant, type LeaseRule, untilAllowed } from "./accounts.ts";
import { CALL, connectTo, LEASES } from "./clients.ts";
import type { ApiServer } from "./server.ts";

/** Makes the client send every kind of API request that it uses. */
async function exercise(q: KubernetesClient, name: string): Promise<void> {
  await q.lock(name).run(async () => {}, CALL);
  const observer = q.election(name).observe();
  assert.equal((await observer.next()).value, null);
  await using leadership = await q.election(name).campaign("a", CALL);
  assert.equal((await observer.next()).value?.value, "a");
  await leadership.proclaim("b", CALL);
  assert.equal((await q.election(name).leader(CALL))?.value, "b");
  await observer.return();
}

export function rbacTests(server: ApiServer): void {
  const connectWith = async (account: string, rules: readonly LeaseRule[]): Promise<KubernetesClient> => {
    const { user, token } = await createAccount(server, "default", account);
    await grant(server, user, rules);
    return await connectTo(server, { user: { token } });
  };
  const without = (verb: string): string[] => ALL_VERBS.filter((other) => other !== verb);

  it("works with the documented Role, in that namespace only", async () => {
    await server.call("POST", "/api/v1/namespaces", { metadata: { name: "billing" } });
    const { user, token } = await createAccount(server, "billing", "app");
    const page = readFileSync(new URL("../../../docs/backends/kubernetes.md", import.meta.url), "utf8");
    for (const document of parseAllDocuments(/```yaml\n(.*?)```/s.exec(page)?.[1] ?? "")) {
      await apply(server, document.toJS() as Parameters<typeof apply>[1]);
    }
    await untilAllowed(server, user, "billing");
    await using q = await connectTo(server, { user: { token }, context: { namespace: "billing" } });
    await exercise(q, "job");
    await q.lock("invoice/42").run(async () => {}, CALL);
    const { items } = await server.call<{ items: LeaseObject[] }>("GET", LEASES.replace("default", "billing"));
    assert.deepEqual(
      items.map(({ metadata }) => metadata.name),
      ["job"],
    );
    await assert.rejects(connectTo(server, { user: { token } }), {
      code: "PERMISSION_DENIED",
      message: /namespace "default"/,
    });
  });

  for (const verb of without("delete")) {
    it(`reports that the Role lacks the verb "${verb}"`, async () => {
      const message = new RegExp(`forbidden to ${verb} leases`);
      await assert.rejects(connectWith(`no-${verb}`, [{ verbs: without(verb) }]), {
        code: "PERMISSION_DENIED",
        message,
      });
    });
  }

  it('releases a lock and emits a warning if the Role lacks the verb "delete"', async (t) => {
    const warn = t.mock.method(process, "emitWarning", () => {});
    await using q = await connectWith("no-delete", [{ verbs: without("delete") }]);
    await q.lock("kept").run(async () => {}, CALL);
    assert.equal((await server.call<LeaseObject>("GET", `${LEASES}/kept`)).spec?.holderIdentity, "");
    assert.match(String(warn.mock.calls[0]?.arguments[0]), /grant the verb "delete"/);
  });

  it("works with a Role that is limited to one Lease name, and is denied access to other Leases", async () => {
    await using q = await connectWith("one-name", [
      { verbs: ["create"] },
      { verbs: without("create"), resourceNames: ["mine"] },
    ]);
    await exercise(q, "mine");
    await assert.rejects(q.lock("theirs").acquire(), { code: "PERMISSION_DENIED", message: /"theirs" is forbidden/ });
  });

  it("reports a namespace that does not exist", async () => {
    await assert.rejects(connectTo(server, { context: { namespace: "typo" } }), {
      code: "NOT_FOUND",
      message: /"typo" not found/,
    });
  });
}
