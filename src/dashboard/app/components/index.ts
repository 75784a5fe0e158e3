/** The components and helpers that pages are built from. */
export { ApiError, get, post, send } from "../api.ts";
export { draftOf, useDraft } from "../drafts.ts";
export * from "../format.ts";
export { current, type Live, NOT_LOADED, type Sample, useLive, useSamples } from "../live.ts";
export { useMayWrite } from "../permissions.ts";
export { currentParams, href, navigate, useEntryState, useParams } from "../router.ts";
export { Action, type Change, useReadOnly } from "./action.tsx";
export * from "./bulk.tsx";
export * from "./chart.tsx";
export type { Choice } from "./confirmation.tsx";
export * from "./content.tsx";
export * from "./form.tsx";
export * from "./loaded.tsx";
export * from "./navigation.tsx";
export * from "./selection.tsx";
export * from "./table.tsx";
