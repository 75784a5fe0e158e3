/** The memory budget and the warnings of one import. */
import { formatByteSize } from "../../shared/wire/byte-size.ts";
import { usageError } from "../failure.ts";

const MAX_EXAMPLES = 10;

export class ImportContext {
  readonly #maxBytes: number;
  readonly #remedy: string;
  readonly #findings = new Map<string, { readonly examples: string[]; more: number }>();
  #bytes = 0;

  constructor(maxBytes: number, keepsHistory: boolean) {
    this.#maxBytes = maxBytes;
    this.#remedy = keepsHistory ? "compact etcd" : "delete keys, compact etcd";
  }

  /** Accounts for memory that the import retains, or releases if `bytes` is negative. V8 would abort without a remedy. */
  retain(bytes: number): void {
    this.#bytes += bytes;
    if (this.#bytes > this.#maxBytes)
      throw usageError(
        `its data needs more than the ${formatByteSize(this.#maxBytes)} of memory that ` +
          "this process can use for it; give it more memory (see --max-old-space-size, " +
          `if NODE_OPTIONS sets it), or ${this.#remedy} and save a new snapshot`,
      );
  }

  /** Adds `subject` to the list that follows the warning `finding`. */
  report(finding: string, subject: string): void {
    const found = this.#findings.get(finding) ?? { examples: [], more: 0 };
    this.#findings.set(finding, found);
    if (found.examples.length < MAX_EXAMPLES) found.examples.push(subject);
    else found.more++;
  }

  warnings(): string[] {
    return Array.from(
      this.#findings,
      ([finding, { examples, more }]) => `${finding}: ${examples.join(", ")}${more > 0 ? ` and ${more} more` : ""}`,
    );
  }
}
