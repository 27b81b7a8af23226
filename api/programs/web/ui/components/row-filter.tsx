// The filters of a list by name and by state, which are the URL's parameters `find` and `state`.

import { TextField } from "./fields";

/** A pasted `deployments/web` or `shop/web` stands for its last part. */
export function hasName(name: string, find = ""): boolean {
  return !find || name.toLowerCase().includes(find.slice(find.lastIndexOf("/") + 1).toLowerCase());
}

/** By the start of a word, so that `Ready` finds `Ready,SchedulingDisabled` and not `NotReady`. */
export function hasState(state: string, wanted = ""): boolean {
  return !wanted || [state, ...state.split(/[,: ]/)].some((word) => word.toLowerCase().startsWith(wanted.toLowerCase()));
}

export const FindField = () => <TextField label="Name contains" name="find" />;

/** `states` may have repetitions. */
export function StateField({ states }: { states: string[] }) {
  return <TextField label="State" name="state" placeholder="all" suggestions={[...new Set(states)].sort()} />;
}
