/** The components and helpers that pages are built from. */
export { ApiError, get, post, send } from "../api.ts";
export { useDraft } from "../drafts.ts";
export * from "../format.ts";
export { current, type Live, type Sample, useLive, useSamples } from "../live.ts";
export { currentParams, href, navigate, useEntryState, useParams } from "../router.ts";
export { Action, type Change, useReadOnly } from "./action.tsx";
export * from "./chart.tsx";
export * from "./content.tsx";
export * from "./form.tsx";
export * from "./loaded.tsx";
export * from "./navigation.tsx";
export * from "./selection.tsx";
export * from "./table.tsx";
