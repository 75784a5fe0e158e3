/**
 * A vault's entries on its disk: lines, each with a checksum that starts from its place. One is written at a time, so only
 * the last can be torn, and that one was promised to nobody.
 */
import type { Disk, DiskFile } from "../../../environment.ts";
import { checksum } from "../../../server/persistence/checksum.ts";
import type { VaultEntry } from "./sim-database-state.ts";

const FILE = "journal";
const CHECKSUM_DIGITS = 8;
const NEWLINE = 10;

export class VaultJournal {
  readonly #file: DiskFile;
  #end: number;

  private constructor(file: DiskFile, end: number) {
    this.#file = file;
    this.#end = end;
  }

  static async open(disk: Disk): Promise<{ readonly journal: VaultJournal; readonly entries: readonly VaultEntry[] }> {
    const file = await disk.open(FILE, "write");
    await disk.syncDirectory("");
    const bytes = new Uint8Array(await file.size());
    await file.read(bytes, 0);
    const entries: VaultEntry[] = [];
    let end = 0;
    for (let at = bytes.indexOf(NEWLINE); at >= 0; at = bytes.indexOf(NEWLINE, end)) {
      const text = new TextDecoder().decode(bytes.subarray(end, at));
      const body = text.slice(CHECKSUM_DIGITS);
      if (text.slice(0, CHECKSUM_DIGITS) !== digits(body, end)) break;
      entries.push(JSON.parse(body) as VaultEntry);
      end = at + 1;
    }
    // A process that was killed had written it, and perhaps not synced: others are going to rely on it now.
    await file.sync();
    return { journal: new VaultJournal(file, end), entries };
  }

  /** Resolves when it is durable. */
  async append(entry: VaultEntry): Promise<void> {
    const body = JSON.stringify(entry);
    const line = new TextEncoder().encode(`${digits(body, this.#end)}${body}\n`);
    await this.#file.writeAndSync([line], this.#end);
    this.#end += line.length;
  }
}

function digits(body: string, place: number): string {
  return checksum(new TextEncoder().encode(body), place).toString(16).padStart(CHECKSUM_DIGITS, "0");
}
