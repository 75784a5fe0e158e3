/** Writes and reads the CSV file. */
import { readFile, writeFile } from "node:fs/promises";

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

/** Returns up to `size` products, after the first `offset`. This file has no quoted fields; others need a CSV parser. */
export async function readProducts(file: string, offset: number, size: number): Promise<Product[]> {
  const lines = (await readFile(file, "utf8")).trimEnd().split("\n").slice(1);
  return lines.slice(offset, offset + size).map((line) => {
    const [sku = "", category = "", cents] = line.split(",");
    return { sku, category, cents: Number(cents) };
  });
}
