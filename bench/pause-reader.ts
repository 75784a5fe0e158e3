/** Reads what `pause-meter.ts` measured inside a member. */
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { eventually } from "../test/support/eventually.ts";
import type { MemberProcess } from "../test/support/member-process.ts";
import type { Pauses } from "./pause-meter.ts";

const RESPONSE_TIMEOUT_MS = 30_000;

export class PauseReader {
  readonly #folder: string = mkdtempSync(join(tmpdir(), "quorate-pauses-"));

  /** The environment variables that load the pause meter into a member's process. */
  get env(): Record<string, string> {
    const meter = new URL("pause-meter.ts", import.meta.url).href;
    return { NODE_OPTIONS: `--import=${meter}`, PAUSE_METER_FOLDER: this.#folder };
  }

  /** Returns the member's longest pauses since the previous call. */
  async take(member: MemberProcess): Promise<Pauses> {
    if (member.pid === null) throw new Error(`${member.name} is not running`);
    const file = join(this.#folder, `${member.pid}.json`);
    process.kill(member.pid, "SIGUSR2");
    const text = await eventually(`${member.name} reports its pauses`, () => readFileSync(file, "utf8"), {
      withinMs: RESPONSE_TIMEOUT_MS,
    });
    rmSync(file);
    return JSON.parse(text) as Pauses;
  }

  close(): void {
    rmSync(this.#folder, { recursive: true, force: true });
  }
}
