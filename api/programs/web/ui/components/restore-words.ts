// The words in which a restore and an undo differ.

import type { RestoreRequest } from "../api/types";

const RESTORE = { verb: "Restore", noun: "restore", doing: "Restoring", done: "restored", complete: "Restored" };
const UNDO = { verb: "Undo", noun: "undo", doing: "Undoing", done: "undone", complete: "Undone" };

export const wordsOf = (request: RestoreRequest) => (request.undo ? UNDO : RESTORE);

export interface Subject {
  request: RestoreRequest;
  /** Follows the verb, as in "the namespace shop to revision 7". */
  subject: string;
}
