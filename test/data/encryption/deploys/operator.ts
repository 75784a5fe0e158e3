/** An operator who follows docs/data/encryption.md, and takes a step as soon as the report calls it safe. */
import { type EncryptionKey, encryptionReport } from "../../../../src/integrations/encryption/index.ts";
import { type Fleet, SLOTS } from "./fleet.ts";
import { type Config, SESSION_TTL_MS, STAGES, type Stage } from "./replica.ts";
import type { Traffic } from "./traffic.ts";

const DAY_MS = 86_400_000;
export const KEEP_MS = [3 * DAY_MS, 10 * DAY_MS, 30 * DAY_MS];

export class Operator {
  readonly fleet: Fleet;
  readonly traffic: Traffic;
  /** The last configuration that all replicas had. */
  config: Config;
  #keysMade = 0;

  constructor(fleet: Fleet, traffic: Traffic, stage: Stage) {
    this.fleet = fleet;
    this.traffic = traffic;
    this.config = { stage, keys: [this.newKey()], options: this.#drawOptions() };
    traffic.keepMs = this.config.options.keepMs;
  }

  newKey(): EncryptionKey {
    const number = ++this.#keysMade;
    return { id: `key${number}`, secret: String(number).padStart(2, "0").repeat(32) };
  }

  /** Replaces the first `count` replicas, one at a time. */
  async roll(change: Partial<Config>, count = SLOTS.length): Promise<void> {
    const config = { ...this.config, ...change };
    for (const slot of SLOTS.slice(0, count)) await this.fleet.replace(slot, config);
    if (count === SLOTS.length) this.config = config;
  }

  /** Deploys a change, sometimes after a first try that is rolled back. */
  async deploy(change: Partial<Config>): Promise<void> {
    if (this.fleet.random.below(4) === 0) await this.#tryOut(change);
    await this.roll(change);
  }

  async #tryOut(change: Partial<Config>): Promise<void> {
    const { config, fleet } = this;
    const count = 1 + fleet.random.below(SLOTS.length);
    await this.roll(change, count);
    fleet.ledger.note("roll back");
    await this.roll(config, count);
    await fleet.sleep(fleet.random.below(5_000));
  }

  /** Makes one correct change. */
  async change(): Promise<void> {
    const { random } = this.fleet;
    const what = random.below(4);
    if (what === 0) await this.#changeOptions();
    else if (what === 1 && this.config.stage !== "plain") await this.#rotate();
    else await this.reach(random.pick(STAGES.filter((stage) => stage !== this.config.stage)));
  }

  async reach(target: Stage): Promise<void> {
    while (this.config.stage !== target) {
      const at = STAGES.indexOf(this.config.stage);
      const stage = STAGES[at + Math.sign(STAGES.indexOf(target) - at)];
      if (stage === "strict") await this.deployWhenSafe({ stage }, "require-encryption");
      else if (stage === "plain") await this.deployWhenSafe({ stage }, "remove-codec");
      else if (this.config.stage !== "allowPlaintext") await this.deploy({ stage });
      else await this.expecting(["QUORATE_ENCRYPTION_MARK"], () => this.deploy({ stage })); // Announces the end of encryption.
    }
  }

  /** Adds a key last, moves it first, and returns it. */
  async promoteNewKey(): Promise<EncryptionKey> {
    const [key, { keys }] = [this.newKey(), this.config];
    await this.deploy({ keys: [...keys, key] });
    await this.deploy({ keys: [key, ...keys] });
    return key;
  }

  async #rotate(): Promise<void> {
    await this.promoteNewKey();
    await this.removeOldKeys();
  }

  async removeOldKeys(): Promise<void> {
    const [first] = this.config.keys;
    await this.deployWhenSafe({ keys: [first] }, "remove-key", (target) => !target.startsWith(`${first.id}:`));
  }

  async #changeOptions(): Promise<void> {
    const { fleet, traffic } = this;
    const options = this.#drawOptions();
    traffic.keepMs = Math.min(traffic.keepMs, options.keepMs);
    await (fleet.random.below(3) === 0 ? this.#tryOut({ options }) : this.deploy({ options }));
    traffic.keepMs = this.config.options.keepMs;
    traffic.add("withdrawn");
  }

  /** Allows warnings and refusals with these codes during `run`, and until the sessions of its killed replicas expire. */
  async expecting(codes: readonly string[], run: () => Promise<void>): Promise<void> {
    const { expected } = this.fleet.ledger;
    for (const code of codes) expected.add(code);
    await run();
    await this.fleet.sleep(SESSION_TTL_MS);
    expected.clear();
  }

  /** Returns the report's unsafe steps with this action. */
  async unsafe(action: string, isTarget?: (target: string) => boolean) {
    const report = await encryptionReport(this.fleet.admin);
    const usage = (target) => report.keys.find(({ fingerprint }) => fingerprint === target);
    return report.steps
      .filter((step) => !step.safe && step.action === action)
      .filter(({ target }) => isTarget?.(target) ?? true)
      .map((step) => ({ ...step, locations: usage(step.target)?.foundIn ?? [step.target] }));
  }

  /** Instead of waiting for days, removes the finished tasks of the types to which the report objects. */
  async deployWhenSafe(change: Partial<Config>, action: string, isTarget?: (target: string) => boolean): Promise<void> {
    await this.fleet.waitFor(async () => {
      const steps = await this.unsafe(action, isTarget);
      for (const location of steps.flatMap(({ locations }) => locations)) await this.#removeFinished(location);
      return steps.map((step) => JSON.stringify(step));
    }, 4_000);
    this.fleet.ledger.note(`${action} is safe`);
    await this.deploy(change);
    await this.traffic.reread();
  }

  async #removeFinished(location: string): Promise<void> {
    const [kind, name] = location.split("/");
    if (kind !== "task") return;
    const type = this.fleet.admin.tasks.type(name);
    if (name === "chore") await type.purge({ state: "done" });
    for (const [id, task] of this.traffic.finished) {
      if (task.type !== name) continue;
      this.traffic.finished.delete(id);
      await type.handle(id).remove();
    }
  }

  #drawOptions(): Config["options"] {
    return { keepMs: this.fleet.random.pick(KEEP_MS), attempts: 8 + this.fleet.random.below(3) };
  }
}
