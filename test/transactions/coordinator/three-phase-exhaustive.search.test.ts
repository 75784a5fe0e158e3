import { soakBounds } from "../../../src/transactions/protocol/testing/three-phase/bounds.ts";
import { checkExhaustively } from "../../../src/transactions/protocol/testing/three-phase/suite.ts";

checkExhaustively(soakBounds);
