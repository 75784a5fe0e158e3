import { quickBounds } from "../testing/three-phase/bounds.ts";
import { checkExhaustively } from "../testing/three-phase/suite.ts";

checkExhaustively(quickBounds);
