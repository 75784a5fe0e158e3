/**
 * Validates object names. Storages must check them, because they come from metadata that any client of the store can
 * write.
 */
import { badValue } from "../../shared/arguments/check.ts";

const SEGMENT = /^[0-9a-z][0-9a-z.-]*$/;
const RULE = 'lower-case letters, digits, "." and "-", starting with a letter or digit';

export function isObjectName(name: string): boolean {
  const segments = name.split("/");
  return segments.length === 2 && segments.every((segment) => SEGMENT.test(segment));
}

export function checkObjectName(name: string): string {
  if (typeof name === "string" && isObjectName(name)) return name;
  throw badValue(name, "storage", "name", `give <folder>/<object>, both of ${RULE}`);
}

export function checkFolder(folder: string): string {
  if (typeof folder === "string" && SEGMENT.test(folder)) return folder;
  throw badValue(folder, "storage", "folder", `give ${RULE}`);
}
