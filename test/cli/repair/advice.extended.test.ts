/** Follows the advice of the task commands, as a shell reads it, and of the dashboard. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { Readable } from "node:stream";
import { after, before, mock, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { run } from "../../../src/cli/program.ts";
import { BUTTONS } from "../../../src/dashboard/server/advice.ts";
import { countFailed, FAILED, startDashboard } from "../../integrations/dashboard/fixture.ts";

const warnings: string[] = [];
mock.method(process, "emitWarning", (message) => void warnings.push(message));
const OPTIONS = { attempts: 1 };
const JAVASCRIPT = /\w\([{)]|task\.\w+:|keepSteps|\{/;

let member;
before(async () => {
  member = await startDashboard();
});
after(() => member.close());

async function quorate(args) {
  const seen = { stdout: "", stderr: "" };
  const code = await run(args, {
    // Advice that loses --endpoints fails on this value.
    env: { QUORATE_ENDPOINTS: "not an endpoint", QUORATE_COMMAND_TIMEOUT: "60s", QUORATE_DIAL_TIMEOUT: "60s" },
    stdin: Readable.from([]),
    out: (text) => (seen.stdout += text),
    err: (text) => (seen.stderr += text),
  });
  return { code, ...seen };
}

const task = (words, ...rest) => quorate(["--endpoints", member.endpoints[0], "task", ...words.split(" "), ...rest]);

/** Returns the arguments of a command in a message. */
function advised(message, index = 0, variables = {}) {
  const script = `quorate() { printf '%s\\0' "$@"; }; ${message.split("`")[2 * index + 1]}`;
  const options = { env: { PATH: process.env.PATH, ...variables }, encoding: "utf8", stdio: "pipe" } as const;
  return execFileSync("bash", ["--norc", "-c", script], options).split("\0").slice(0, -1);
}

async function follow(message, index = 0) {
  const { code, stdout, stderr } = await quorate(advised(message, index));
  assert.equal(code, 0, stderr);
  return stdout;
}

/** Fails at "ship" while `service.isDown`, and runs "note" in any case. */
function shop(name) {
  const service = { isDown: true, calls: [] };
  const handler = async (isHealthy, task) => {
    const step = (name) =>
      task.step(name, () => {
        if (name === "ship" && service.isDown) throw new Error("503");
        service.calls.push(`${name} ${task.id}`);
      });
    await step("charge");
    if (isHealthy) await task.receive("approval");
    await step("ship").finally(() => step("note"));
  };
  const type = member.q.tasks.define(name, handler, OPTIONS);
  type.start().on("failed", () => undefined);
  const failed = async (id, options = {}) => {
    const handle = await type.submit(false, { id, ...options });
    await assert.rejects(handle.result(), /503/);
    return handle;
  };
  return { type, service, failed };
}

test("the rewind that retry --all --from advises repeats only the selected failed tasks, in each incident", async () => {
  const { type, service, failed } = shop("bulk");
  const key = "Ada's $shop";
  const healthy = await type.submit(true, { id: "eu 0", key });
  const [selected] = await Promise.all([failed("eu 1", { key }), failed("eu 2"), failed("us 1", { key })]);
  while ((await healthy.status()).waitingFor === undefined) await sleep(10);
  for (const _incident of [1, 2]) {
    service.calls.length = 0;
    const refused = await task(
      "retry bulk --all --from charge --finished-after 1h --prefix",
      "eu ",
      "--limit-key",
      key,
    );
    assert.equal(refused.code, 2);
    assert.match(await follow(refused.stderr), /^eu 1\trewound.*\n$/);
    await assert.rejects(selected.result(), /503/);
    assert.deepEqual(service.calls, ["charge eu 1", "note eu 1"]);
  }
});

test("advice keeps every filter and client option", async () => {
  const times = ["submitted", "finished", "step-finished"].flatMap((name) => [`${name}-after`, `${name}-before`]);
  const flags = [
    ...times.map((name, at) => `--${name} 2020-01-0${at + 1}T00:00:00.000Z`),
    ..."prefix limit-key step schema cacert cert key user data-dir".split(" ").map((name) => `--${name} my-${name}`),
    "--step-state done",
    "--limit 3",
    "--occurrence 2",
    "--kind call",
    "--write-out json",

    "--dial-timeout 9s",
    "--command-timeout 8s",
    "--insecure-skip-tls-verify",
    "--endpoints localhost:1,localhost:2",
  ];
  const line = advised((await task(`retry t --all --from a ${flags.join(" ")}`)).stderr).join(" ");
  for (const flag of flags) assert.ok(`${line} `.includes(` ${flag} `), flag);
});

test("advice shows no secret, and does not run without it", async () => {
  for (const [flag, value] of [
    ["password", "hunter2"],
    ["user", "ada:hunter2"],
    ["endpoints", "postgres://ada:hunter2@localhost:1/db"],
    ["endpoints", "postgres://localhost:1/db?password=hunter2"],
  ]) {
    const { stderr } = await task(`retry t --all --from a --${flag} ${value}`);
    assert.doesNotMatch(stderr, /hunter2/);
    const [, variable] = /first set (\w+)/.exec(stderr);
    assert.throws(() => advised(stderr));
    assert.ok(advised(stderr, 0, { [variable]: value }).includes(`--${flag}=${value}`));
  }
});

test("each command of a refused retry works, for any ID", async () => {
  const { service, failed } = shop("single");
  for (const [index, id, steps] of [
    [0, "-it's $HOME; retry()", ["ship"]],
    [1, "a\n1 `ü`", ["charge", "ship", "note"]],
    [2, "plain", ["ship", "note"]],
  ] as const) {
    service.isDown = true;
    const handle = await failed(id);
    Object.assign(service, { isDown: false, calls: [] });
    await assert.rejects(handle.retry(), /use retry\(\{ keepSteps: true \}\)/);
    const { code, stderr } = await task("retry single --", id);
    assert.equal(code, 1);
    if (id === "plain") assert.doesNotMatch(stderr, JAVASCRIPT);
    await follow(stderr.slice(stderr.indexOf("not retried")).replace("STEP", "charge"), index);
    await handle.result();
    assert.deepEqual(
      service.calls,
      steps.map((step) => `${step} ${id}`),
    );
  }
});

test("a bulk retry advises a command for only the refused task", async () => {
  const { service, failed } = shop("skipped");
  const [first, second] = await Promise.all([failed("s1"), failed("s2")]);
  service.isDown = false;
  assert.equal((await task("retry skipped --all")).stdout, "0 retried\n");
  await follow(warnings.find((text) => text.includes("s1 was not retried")));
  await first.result();
  assert.equal((await second.status()).state, "failed");
});

test("advice names the child, after whose retry that of its parent works", async () => {
  const { type, service } = shop("child");
  const parent = member.q.tasks.define("parent", (_, task) => task.call("order", type, false), OPTIONS);
  parent.start().on("failed", () => undefined);
  const handle = await parent.submit(null, { id: "p" });
  await assert.rejects(handle.result());
  service.isDown = false;
  await follow((await task("retry parent p")).stderr);
  assert.equal((await task("retry parent p")).code, 0);
  await handle.result();
  assert.equal(service.calls.length, 3);
});

test("the advice about a failed task, and about missing or ambiguous steps, works", async () => {
  const handler = async (count, task) => {
    for (let n = 0; n < count; n++) await task.step("mail", () => n);
    throw new Error("bug");
  };
  const type = member.q.tasks.define("mails", handler, OPTIONS);
  type.start().on("failed", () => undefined);
  for (const count of [0, 2]) await assert.rejects((await type.submit(count, { id: `${count}` })).result());
  for (const words of ["send mails 0 note 1", "retry mails 0 --from mail"]) {
    assert.equal(await follow((await task(words)).stderr), "1 retried\n");
    await assert.rejects(type.handle("0").result());
  }
  const rewind = "--from mail --messages keep --dry-run";
  for (const words of [
    "step mails 2 --step mail",
    `rewind mails 2 ${rewind} --occurrence 1`,
    `rewind mails --all ${rewind} --include-failed`,
  ]) {
    const { stderr } = await task(words);
    assert.doesNotMatch(stderr, JAVASCRIPT);
    const [flags] = /--occurrence \d --kind step|--include-failed/.exec(stderr);
    assert.match((await task(`${words} ${flags}`)).stdout, /^2\t(done|would be rewound)/);
  }
});

test("a refused cancellation advises --keep-steps, which --all and the dashboard also take", async () => {
  const { failed } = shop("undone");
  const handles = [await failed("1"), await failed("2"), await failed("3")];
  const { stderr } = await task("cancel undone 1");
  assert.doesNotMatch(stderr, JAVASCRIPT);
  assert.equal(await follow(stderr), "1 cancelled\n");
  const click = { type: "undone", id: "2", ...FAILED, operation: "cancel" };
  await assert.rejects(member.call("changeTask", click), /use "Keep steps and cancel"/);
  await member.call("changeTask", { ...click, keepSteps: true });
  assert.equal((await task("cancel undone --all --state failed")).stdout, "0 cancelled\n");
  assert.equal((await task("cancel undone --all --state failed --keep-steps")).stdout, "1 cancelled\n");
  for (const handle of handles) await assert.rejects(handle.result(), { code: "TASK_CANCELLED" });
});

test("the dashboard names buttons that it has", async () => {
  await shop("clicked").failed("1");
  const { code, message } = await member
    .call("changeTask", { type: "clicked", id: "1", ...FAILED, operation: "retry" })
    .catch((error) => error);
  assert.equal(code, "FAILED_PRECONDITION");
  assert.match(message, /use "Keep steps and rerun".*"Retry from here" at the step "ship"/);
  assert.doesNotMatch(message, JAVASCRIPT);
  const pages = ["task-state.tsx", "task-timeline.tsx", "retry-from.tsx", "checkpoint-choices.tsx"].map((name) =>
    readFileSync(new URL(`../../../src/dashboard/app/pages/work/${name}`, import.meta.url)),
  );
  for (const label of Object.values(BUTTONS))
    assert.match(pages.join(), new RegExp(`label(=|: )"${label}"|> *\\s+${label}\\s+<`));
});

test("an unknown task is explained without JavaScript, except to a program", async () => {
  const { type, failed } = shop("known");
  await failed("1");
  const messages = [
    await member
      .call("changeTask", { type: "known", id: "2", ...FAILED, operation: "retry" })
      .catch(({ message }) => message),
  ];
  for (const subcommand of ["status", "result", "export", "retry", "cancel", "wake"])
    messages.push((await task(`${subcommand} known 2`)).stderr);
  for (const message of messages) {
    assert.match(message, /the task 2 was not found/);
    assert.doesNotMatch(message, JAVASCRIPT);
  }
  await assert.rejects(type.handle("2").status(), /tx\.submit\(\)/);
});

test("the dashboard's bulk refusals name buttons, and the application's name calls", async () => {
  const { type, failed } = shop("logged");
  await Promise.all(["counted", "called"].map((id) => failed(id)));
  const counted = await countFailed(member.call, { type: "logged", prefix: "counted" });
  const [{ reason }] = (await member.call("changeTasks", { ...counted, operation: "retry" })).skipped;
  assert.match(reason, /use "Keep steps and rerun"/);
  assert.doesNotMatch(reason, JAVASCRIPT);
  await type.retryFailed({ prefix: "called" });
  const refusal = (id) => warnings.find((text) => text.includes(`the task ${id} was not retried`));
  assert.match(refusal("called"), /retry\(\{ keepSteps: true \}\)/);
});

test("retry --all skips the children of a parent that has moved on, and both of its remedies work", async () => {
  let charges = 0;
  const child = member.q.tasks.define("replaced", () => assert.ok(++charges > 2), OPTIONS);
  const parent = member.q.tasks.define("replacing", async (_, { call }) => {
    await Promise.allSettled([call("a", child, null), call("b", child, null)]);
  });
  for (const type of [child, parent]) type.start().on("failed", () => undefined);
  await (await parent.submit(null)).result();
  const counted = await countFailed(member.call, { type: "replaced" });
  const { changed, skipped } = await member.call("changeTasks", { ...counted, operation: "retry" });
  assert.deepEqual([changed, skipped.length], [0, 2]);
  assert.match(skipped[0].reason, /its parent .* is done.*use "Retry" for this task alone/);
  const { stdout, stderr } = await task("retry replaced --all");
  assert.match(stdout, /0 retried/);
  assert.match(await follow(stderr || warnings.at(-1)), /1 retried/);
  assert.match((await task("retry replaced --all --include-abandoned")).stdout, /1 retried/);
  assert.match((await task("retry replaced 1 --include-abandoned")).stderr, /needs --all/);
});
