/** Writes and reads the CSV file. */
import { createReadStream } from "node:fs";
import { writeFile } from "node:fs/promises";
import { pipeline } from "node:stream";
import { CsvError, type Info, parse } from "csv-parse";
import { NonRetryableError } from "quorate";

export interface Product {
  readonly sku: string;
  readonly category: string;
  readonly cents: number;
}

/** A row is a product, or says why it is none. */
export type Row = { readonly line: number } & ({ readonly product: Product } | { readonly problem: string });

const COLUMNS = ["sku", "category", "cents"];

/** The last product of each fifth of the file is in the category `garden`. */
export async function writeCatalogue(file: string, rows: number): Promise<void> {
  const lines = Array.from({ length: rows }, (_, at) => {
    const category = (at + 1) % Math.floor(rows / 5) === 0 ? "garden" : "books";
    return `P${at + 1},${category},${100 + (at % 900)}\n`;
  });
  await writeFile(file, `${COLUMNS.join()}\n${lines.join("")}`);
}

/**
 * Returns a function that reads up to `size` rows, after the first `offset`. Consecutive pages continue in the open file.
 * Any other page, as after a crash or an error, opens it again. `signal` closes it.
 */
export function pagesOf(file: string, signal: AbortSignal): (offset: number, size: number) => Promise<Row[]> {
  let idle: { readonly rows: AsyncGenerator<Row>; position: number } | undefined;
  return async (offset, size) => {
    const reader = idle?.position === offset ? idle : { rows: readRows(file, signal), position: 0 };
    idle = undefined;
    const page: Row[] = [];
    for (; page.length < size; reader.position++) {
      const { done, value } = await reader.rows.next();
      if (done) break;
      if (reader.position >= offset) page.push(value);
    }
    idle = reader;
    return page;
  };
}

/** @throws NonRetryableError if the header lacks a column, or a quote is not closed */
async function* readRows(file: string, signal: AbortSignal): AsyncGenerator<Row> {
  const parser = parse({
    bom: true,
    info: true,
    record_delimiter: ["\r\n", "\n", "\r"],
    relax_column_count: true,
    relax_quotes: true,
    skip_records_with_empty_values: true,
  });
  // The parser's iterator throws the errors of both streams.
  const records: AsyncIterable<{ record: string[]; info: Info }> = pipeline(
    createReadStream(file, { signal }),
    parser,
    () => undefined,
  );
  let header: string[] | undefined;
  try {
    for await (const { record, info } of records) {
      const fields = record.map((field) => field.trim());
      if (header === undefined) header = headerOf(file, info.lines, fields);
      else yield rowOf(info.lines, header, fields);
    }
  } catch (error) {
    throw error instanceof CsvError ? new NonRetryableError(`${file}: ${error.message}`) : error;
  }
  if (header === undefined) throw new NonRetryableError(`${file} is empty: it needs the header ${COLUMNS.join()}`);
}

function headerOf(file: string, line: number, fields: readonly string[]): string[] {
  const header = fields.map((name) => name.toLowerCase());
  if (COLUMNS.every((column) => header.filter((name) => name === column).length === 1)) return header;
  throw new NonRetryableError(
    `${file}, line ${line}: the header is ${JSON.stringify(fields.join().slice(0, 200))}; ` +
      `it must have the columns ${COLUMNS.join(", ")} once each, with commas as separators`,
  );
}

function rowOf(line: number, header: readonly string[], fields: readonly string[]): Row {
  const [sku = "", category = "", cents = ""] = COLUMNS.map((column) => fields[header.indexOf(column)]);
  const bad = (problem: string): Row => ({ line, problem });
  if (fields.length !== header.length) return bad(`it has ${fields.length} fields, and the header ${header.length}`);
  if (`${sku}${category}`.includes("\uFFFD")) return bad("it is not UTF-8: save the file in that encoding");
  if (/[\r\n]/.test(`${sku}${category}`)) return bad("a field has a line break: check the quotes above");
  if (sku === "" || category === "") return bad("the sku or the category is empty");
  // Number() would take "" for 0, and "1.200" for 1.2.
  if (!/^\d{1,15}$/.test(cents)) return bad(`the price is ${JSON.stringify(cents)}: give the cents in digits only`);
  return { line, product: { sku, category, cents: Number(cents) } };
}
