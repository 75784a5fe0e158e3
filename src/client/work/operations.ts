/**
 * An operator's actions and views, for the CLI, the dashboard and the HTTP API. Each takes public handles and returns
 * plain data, so that a front end only parses its input and presents the result.
 */

export { isKnownName, isKnownTaskKey } from "./operations/known-names.ts";
