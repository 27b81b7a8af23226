// A user's answers to the questions of a restore, and the dry run that they are about.

import type { Report } from "./restore";
import type { Key, RestoreQuestion, RestoreRequest } from "./types";

export interface Answers {
  keep: Key[];
  revert: Key[];
  keepUsers: string[];
  revertUsers: string[];
  restart: boolean;
  skipConflicts: boolean;
  /** The token of the last dry run that the user has seen. The server lets no answer cover a later edit. */
  confirmation?: string;
}

export const NO_ANSWERS: Answers = { keep: [], revert: [], keepUsers: [], revertUsers: [], restart: false, skipConflicts: false };

const objectsOf = ({ object, keys = [] }: RestoreQuestion) => (object ? [object, ...keys] : keys);

const isSame = (a: Key, b: Key) => a.resource === b.resource && a.namespace === b.namespace && a.name === b.name;

/** The answers that hold once the user has seen `report`. A question that it asks again has lost its answer. */
export function standing(answers: Answers, report: Report): Answers {
  const open = report.questions ?? [];
  return {
    ...answers,
    revert: answers.revert.filter((key) => !open.flatMap(objectsOf).some((other) => isSame(key, other))),
    revertUsers: answers.revertUsers.filter((user) => !open.some((question) => question.user === user)),
    confirmation: report.confirmation ?? answers.confirmation,
  };
}

export function withAnswer(answers: Answers, question: RestoreQuestion, side: "keep" | "revert"): Answers {
  const users = `${side}Users` as const;
  return {
    ...answers,
    [side]: [...answers[side], ...objectsOf(question)],
    [users]: question.user ? [...answers[users], question.user] : answers[users],
  };
}

export function hasAnswers({ keep, revert, keepUsers, revertUsers, restart }: Answers): boolean {
  return restart || [keep, revert, keepUsers, revertUsers].some((list) => list.length > 0);
}

export function answered(request: RestoreRequest, { skipConflicts, ...answers }: Answers): RestoreRequest {
  return { ...request, ...answers, undo: request.undo && { ...request.undo, skipConflicts } };
}
