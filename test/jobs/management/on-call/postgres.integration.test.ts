/** What an operator on call sees through the library and the CLI, on PostgreSQL. */
import { describe } from "node:test";
import { POSTGRES } from "../../../support/postgres-server.ts";
import { missing } from "../../../support/programs.ts";
import { onPostgres, testFrontEnds } from "./front-ends.ts";

describe("on PostgreSQL", { skip: missing(POSTGRES) }, () => testFrontEnds(onPostgres));
