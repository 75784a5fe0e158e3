/**
 * The write-ahead log of a simulated database. Each entry is one line, with a checksum seeded by its file offset.
 * Entries are written one at a time, so only the last can be torn, and that one was never acknowledged.
 */
import type { Disk, DiskFile } from "../../../environment.ts";
import { checksum } from "../../../server/persistence/checksum.ts";
import type { DatabaseEntry } from "./sim-database-state.ts";

const FILE = "journal";
const CHECKSUM_DIGITS = 8;
const NEWLINE = 10;

export class SimDatabaseLog {
  readonly #file: DiskFile;
  #end: number;

  private constructor(file: DiskFile, end: number) {
    this.#file = file;
    this.#end = end;
  }

  static async open(
    disk: Disk,
  ): Promise<{ readonly journal: SimDatabaseLog; readonly entries: readonly DatabaseEntry[] }> {
    const file = await disk.open(FILE, "write");
    await disk.syncDirectory("");
    const bytes = new Uint8Array(await file.size());
    await file.read(bytes, 0);
    const entries: DatabaseEntry[] = [];
    let end = 0;
    for (let at = bytes.indexOf(NEWLINE); at >= 0; at = bytes.indexOf(NEWLINE, end)) {
      const text = new TextDecoder().decode(bytes.subarray(end, at));
      const body = text.slice(CHECKSUM_DIGITS);
      if (text.slice(0, CHECKSUM_DIGITS) !== checksumHex(body, end)) break;
      entries.push(JSON.parse(body) as DatabaseEntry);
      end = at + 1;
    }
    // A killed process may have written these entries without syncing them, and clients are about to rely on them.
    await file.sync();
    return { journal: new SimDatabaseLog(file, end), entries };
  }

  /** Appends an entry, and resolves when it is durable. */
  async append(entry: DatabaseEntry): Promise<void> {
    const body = JSON.stringify(entry);
    const line = new TextEncoder().encode(`${checksumHex(body, this.#end)}${body}\n`);
    await this.#file.writeAndSync([line], this.#end);
    this.#end += line.length;
  }
}

function checksumHex(body: string, offset: number): string {
  return checksum(new TextEncoder().encode(body), offset).toString(16).padStart(CHECKSUM_DIGITS, "0");
}
