/** An operator's mistakes, each with the warning that must name it and with its correction. */
import assert from "node:assert/strict";
import { encryptionReport } from "../../../../src/integrations/encryption/index.ts";
import type { Operator } from "./operator.ts";
import type { Config, Stage } from "./replica.ts";

/** The first code is the warning that must appear. The others may follow from the same mistake. */
const KEY_MISSING = ["QUORATE_ENCRYPTION_KEY_MISSING", "ENCRYPTION_KEY_MISSING"];
const NOT_ENCRYPTED = ["QUORATE_NOT_ENCRYPTED", "NOT_ENCRYPTED"];
const MARK_REMOVED = [...NOT_ENCRYPTED, "QUORATE_ENCRYPTION_MARK"];

interface Incident {
  readonly change: Partial<Config>;
  /** How many replicas get the change. Default: one or two. */
  readonly replicas?: number;
  readonly codes: readonly string[];
  /** What the warning must mention. */
  readonly names: RegExp;
  /** Resumes an order that has older data. */
  readonly resume?: () => void;
  /** Default: a rollback. */
  readonly correction?: Partial<Config>;
}

async function suffer(operator: Operator, incident: Incident): Promise<void> {
  const { fleet, traffic, config } = operator;
  const { ledger, random } = fleet;
  const { change, replicas = 1 + random.below(2), codes, names, resume, correction = config } = incident;
  const earlier = ledger.warnings.length;
  await operator.expecting(codes, async () => {
    ledger.note("the mistake");
    await operator.roll(change, replicas);
    resume?.();
    const isNamed = ({ code, message }) => code === codes[0] && names.test(message);
    await fleet.waitFor(() => (ledger.warnings.slice(earlier).some(isNamed) ? [] : [`no ${codes[0]} with ${names}`]));
    for (const kind of ["order", "job", "mail", "mail", "news", "news"] as const) traffic.add(kind);
    await fleet.sleep(random.pick([1_000, 10_000, 40_000]));
    ledger.note("the correction");
    await operator.roll(correction);
    if (!codes.includes("NOT_ENCRYPTED")) return;
    await fleet.call("the dead letters", async ({ queue, group }) => {
      await queue.deadLetters.replayAll();
      await group.deadLetters.replayAll();
    });
  });
}

function skippedStage(from: Stage, skipped: Stage, to: Stage, codes: string[], names: RegExp) {
  const run = (operator: Operator) =>
    suffer(operator, {
      change: { stage: to },
      codes,
      names,
      correction: { stage: operator.fleet.random.pick([skipped, "allowPlaintext"]) },
    });
  return { name: `${from} to ${to} without ${skipped}`, stages: [from], run };
}

function earlyStage(from: Stage, via: Stage, to: Stage, action: string, codes: string[], names: RegExp) {
  async function run(operator: Operator): Promise<void> {
    const resume = await operator.traffic.suspendOrder();
    await operator.reach(via);
    assertOrdersAmong(await operator.unsafe(action));
    await suffer(operator, { change: { stage: to }, replicas: 3, codes, names, resume });
    await operator.reach(to);
  }
  return { name: `${to} too early`, stages: [from], run };
}

function assertOrdersAmong(unsafe): void {
  assert.ok(
    unsafe.some(({ locations }) => locations.includes("task/order")),
    "called safe: a step that strands an order",
  );
}

const mistyped = ({ id, secret }) => ({ id, secret: `${secret.slice(0, -1)}f` });

async function mistypeSecret(operator: Operator): Promise<void> {
  const { keys } = operator.config;
  const [key, ...others] = keys;
  const typo = mistyped(key);
  const correct = (await encryptionReport(operator.fleet.admin)).keys.map(({ fingerprint }) => fingerprint);
  await suffer(operator, {
    change: { keys: [typo, ...others] },
    replicas: 1 + operator.fleet.random.below(3),
    codes: ["QUORATE_ENCRYPTION_SECRET_DIFFERS", ...KEY_MISSING],
    names: new RegExp(key.id),
    correction: { keys: [...keys, typo] },
  });
  await operator.deployWhenSafe({ keys }, "remove-key", (target) => !correct.includes(target));
}

/** The warning must come while nothing depends on the key. */
async function mistypeUnusedSecret(operator: Operator): Promise<void> {
  const [key, { keys }] = [operator.newKey(), operator.config];
  const [first, second] = operator.fleet.random.pick([
    [key, mistyped(key)],
    [mistyped(key), key],
  ]);
  await operator.roll({ keys: [...keys, first] }, 2);
  await suffer(operator, {
    change: { keys: [...keys, second] },
    codes: ["QUORATE_ENCRYPTION_SECRET_DIFFERS"],
    names: new RegExp(key.id),
    correction: { keys: [...keys, key] },
  });
  await operator.deploy({ keys: [key, ...keys] });
  await operator.removeOldKeys();
}

async function removeKeyEarly(operator: Operator): Promise<void> {
  const [old] = operator.config.keys;
  const resume = await operator.traffic.suspendOrder();
  const keys = [await operator.promoteNewKey()];
  assertOrdersAmong(await operator.unsafe("remove-key", (target) => target.startsWith(`${old.id}:`)));
  await suffer(operator, { change: { keys }, replicas: 3, codes: KEY_MISSING, names: new RegExp(old.id), resume });
  await operator.removeOldKeys();
}

async function promoteKeyEarly(operator: Operator): Promise<void> {
  const [key, { keys }] = [operator.newKey(), operator.config];
  const change = { keys: [key, ...keys] };
  const correction = operator.fleet.random.pick([change, { keys: [...keys, key] }]);
  await suffer(operator, { change, codes: KEY_MISSING, names: new RegExp(key.id), correction });
  await operator.removeOldKeys();
}

async function setProducerOption(operator: Operator): Promise<void> {
  await suffer(operator, {
    change: { producer: { attempts: 5 } },
    codes: ["QUORATE_SETTINGS_DIFFER"],
    names: new RegExp(`(?=.*attempts)(?=.*\\b5\\b)(?=.*\\b${operator.config.options.attempts}\\b)`),
    correction: { producer: {} },
  });
}

async function abandonDeploy(operator: Operator): Promise<void> {
  const change = { options: { ...operator.config.options, attempts: 20 } };
  await suffer(operator, { change, codes: ["QUORATE_SETTINGS_DIFFER"], names: /attempts.*\b20\b/, correction: change });
}

const ENCRYPTING: Stage[] = ["allowPlaintext", "strict"];

/** `run` starts with all replicas in one of `stages`. */
export const MISTAKES: readonly { name: string; stages: Stage[]; run(operator: Operator): Promise<void> }[] = [
  { name: "no mistake, turning encryption on", stages: ["plain"], run: (operator) => operator.reach("strict") },
  { name: "no mistake, turning encryption off", stages: ["strict"], run: (operator) => operator.reach("plain") },
  { name: "a mistyped secret", stages: ENCRYPTING, run: mistypeSecret },
  { name: "a mistyped secret of an unused key", stages: ["decryptOnly", ...ENCRYPTING], run: mistypeUnusedSecret },
  { name: "a deploy that is left unfinished", stages: ["plain", "strict"], run: abandonDeploy },
  { name: "a key removed too early", stages: ENCRYPTING, run: removeKeyEarly },
  { name: "a new key first too early", stages: ENCRYPTING, run: promoteKeyEarly },
  { name: "an option only on the producer", stages: ["plain", "strict"], run: setProducerOption },
  earlyStage("decryptOnly", "allowPlaintext", "strict", "require-encryption", NOT_ENCRYPTED, /allowPlaintext/),
  earlyStage("allowPlaintext", "decryptOnly", "plain", "remove-codec", KEY_MISSING, /key\d/),
  skippedStage("plain", "decryptOnly", "allowPlaintext", KEY_MISSING, /key\d/),
  skippedStage("allowPlaintext", "decryptOnly", "plain", KEY_MISSING, /key\d/),
  skippedStage("decryptOnly", "allowPlaintext", "strict", MARK_REMOVED, /allowPlaintext/),
  skippedStage("strict", "allowPlaintext", "decryptOnly", MARK_REMOVED, /allowPlaintext/),
];
