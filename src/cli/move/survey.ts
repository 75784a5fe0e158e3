/** Measures a source before anything changes. */
import type { ClusterState } from "../backup/format.ts";
import { isFileEntry } from "../backup/key-layouts.ts";
import type { Source } from "../backup/save.ts";
import { MARKER_KEY } from "./marker.ts";

export interface Survey {
  readonly revision: number;
  readonly keys: number;
  /** The size of all keys and values. */
  readonly bytes: number;
  readonly files: number;
  readonly isUnfinishedCopy: boolean;
  readonly state: ClusterState;
}

export async function surveyOf(source: Source): Promise<Survey> {
  const survey = {
    revision: source.revision,
    keys: 0,
    bytes: 0,
    files: 0,
    isUnfinishedCopy: false,
    state: source.state,
  };
  for await (const saved of source.keys()) {
    const { key, value } = saved;
    survey.keys++;
    survey.bytes += key.length + value.length;
    if (isFileEntry(saved)) survey.files++;
    survey.isUnfinishedCopy ||= key === MARKER_KEY;
  }
  return survey;
}
