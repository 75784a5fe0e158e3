/** Defines the `EngineKind` through which Zab is selected as the consensus engine. */
import type { EngineKind } from "../engine-kind.ts";
import { acceptedEpochs } from "./accepted-epochs.ts";
import { genesis } from "./genesis.ts";
import { zabInspector } from "./inspect.ts";
import { defaultLimits, type ZabLimits } from "./state.ts";
import { Zab } from "./zab.ts";

/** Returns a Zab engine kind with custom limits. Tests use short epochs to exercise epoch rollover. */
export function zabKindWithLimits(limits: ZabLimits): EngineKind {
  return {
    name: "zab",
    create: (options, start, now) => new Zab(options, start, now, limits),
    genesis,
    inspector: zabInspector,
    acceptedEpochs,
  };
}

export const zabKind: EngineKind = zabKindWithLimits(defaultLimits);
