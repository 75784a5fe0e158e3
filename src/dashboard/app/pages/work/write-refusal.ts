import { useLive, useMayWrite } from "../../components/index.ts";

const INTERVAL_MS = 30_000;

/** Returns why an input or a message for the type would be refused, if that is known. */
export function useWriteRefusal(type: string): string | undefined {
  const mayWrite = useMayWrite("tasks", { type });
  const { data: missingKeys } = useLive("getMissingKeys", { type }, INTERVAL_MS);
  if (type !== "" && !mayWrite) return "Your role may not write tasks of this type.";
  return missingKeys ? `The ${missingKeys}.` : undefined;
}
