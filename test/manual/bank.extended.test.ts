import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMIT, startBank } from "./system-run.ts";

test("a rolling deploy fails no transfer that is retried with its ID", LIMIT, async (t) => {
  const output = await startBank(t, ["--deploy"]).exited(0);
  assert.equal(output.match(/(east|west)-\d: exited with 0/g)?.length, 4, output);
  assert.match(output, / 100% within 5 attempts/);
  t.diagnostic(/Of \d+ transfers.*/.exec(output)?.[0] ?? "");
});

test("the gate's run fails if one credit is dropped", LIMIT, async (t) => {
  const NODE_OPTIONS = `--import=${import.meta.resolve("./bank-dropped-credit.ts")}`;
  const output = await startBank(t, ["--faults", "--only", "kill", "--seconds", "0"], { NODE_OPTIONS }).exited(1);
  assert.match(output, /wrong result: the total: got 1199\d\d, expected 120000/);
});

test("the bank serves its API and dashboard, restarts a killed process, and stops on SIGINT", LIMIT, async (t) => {
  const bank = startBank(t, []);
  const first = await bank.printed(/curl -X PUT "(.*)"/);
  async function put(path: string, status: number): Promise<Record<string, unknown>> {
    const response = await fetch(new URL(path, first), { method: "PUT" });
    const body = (await response.json()) as Record<string, unknown>;
    if (response.status === 503) return await put(path, status);
    assert.equal(response.status, status, JSON.stringify(body));
    return body;
  }

  const [booking, repeated] = await Promise.all([put(first, 200), put(first, 200)]);
  assert.equal(booking["status"], "booked");
  assert.deepEqual(repeated, booking);
  await put("my-first?from=ada&to=leo&amount=26", 409);
  await put("bad?from=ada&to=leo&amount=-1", 400);
  await put("bad?from=ada&to=ben&amount=1", 400);

  const large = "house?from=ada&to=leo&amount=500000";
  await put(`/approvals/${large}`, 404);
  const approval = String((await put(large, 202))["approval"]);
  await put(large, 202);
  const declined = await put(approval, 200);
  assert.equal(declined["status"], "declined");
  assert.deepEqual([await put(approval, 200), await put(large, 200)], [declined, declined]);

  assert.match(await (await fetch(await bank.printed(/Dashboard: +(.*)\n/))).text(), /<html/);
  process.kill(Number(await bank.printed(/east-1: serving as process (\d+)/)), "SIGKILL");
  await bank.printed(/east-1: exited with SIGKILL.*east-1: serving/s);
  bank.child.kill("SIGINT");
  await bank.exited(130);
});

test("an ID that another transfer has used gets 409, whichever of the two is large", LIMIT, async (t) => {
  const base = await startBank(t, []).printed(/curl -X PUT "(.*)"/);
  async function statusOf(id: string, amount: number): Promise<number> {
    const response = await fetch(new URL(`${id}?from=ada&to=leo&amount=${amount}`, base), { method: "PUT" });
    await response.arrayBuffer();
    return response.status === 503 ? await statusOf(id, amount) : response.status;
  }
  const statuses = [];
  for (const amount of [5, 5_000, 5]) statuses.push(await statusOf("small", amount));
  for (const amount of [5_000, 6_000, 5, 5_000]) statuses.push(await statusOf("large", amount));
  assert.deepEqual(statuses, [200, 409, 200, 202, 409, 409, 202]);
});
