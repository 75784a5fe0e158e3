/** Writes and reads the CSV file. */
import { readFile, writeFile } from "node:fs/promises";
import { parse } from "csv-parse/sync";

export interface Product {
  readonly sku: string;
  readonly category: string;
  readonly cents: number;
}

/** The last product of each fifth of the file is in the category `garden`. */
export async function writeCatalogue(file: string, rows: number): Promise<void> {
  const lines = Array.from({ length: rows }, (_, at) => {
    const category = (at + 1) % Math.floor(rows / 5) === 0 ? "garden" : "books";
    return `P${at + 1},${category},${100 + (at % 900)}\n`;
  });
  await writeFile(file, `sku,category,cents\n${lines.join("")}`);
}

/** Returns up to `size` products, after the first `offset`. */
export async function readProducts(file: string, offset: number, size: number): Promise<Product[]> {
  const page = { columns: true, bom: true, skip_empty_lines: true, from: offset + 1, to: offset + size } as const;
  const rows = parse<Record<keyof Product, string>>(await readFile(file), page);
  return rows.map(({ sku, category, cents }) => ({ sku, category, cents: Number(cents) }));
}
