// Inputs that are bound to a parameter of the URL. A text takes effect on Enter, or when it loses the focus.

import { useId, useState } from "react";
import { json, withQuery } from "../api/client";
import { resourceOf, useKinds } from "../api/kinds";
import type { Revision } from "../api/types";
import { setParams, useParams } from "../state/location";

interface TextProps {
  label: string;
  name: string;
  placeholder?: string;
  suggestions?: string[];
  /** Takes a revision, a time or an age. */
  isMoment?: boolean;
  /** Parameters that a new value clears. */
  clears?: string[];
}

/** The server has the one parser of moments. */
async function parseMoment(text: string): Promise<string> {
  const { parsed } = await json<Revision>(withQuery("/reckon/v1/revision", { parse: text }));
  return parsed ?? text;
}

export function TextField({ label, name, placeholder, suggestions, isMoment, clears = [] }: TextProps) {
  const value = useParams()[name] ?? "";
  const [draft, setDraft] = useState<string>();
  const list = useId();
  const commit = async (input: HTMLInputElement) => {
    const text = input.value.trim();
    let parsed = text;
    if (isMoment && text && text !== value) {
      try {
        parsed = await parseMoment(text);
      } catch (error) {
        input.setCustomValidity(error instanceof Error ? error.message : String(error));
        if (input === document.activeElement) input.reportValidity();
        return;
      }
      if (input.value.trim() !== text) return;
    }
    setDraft(undefined);
    if (parsed !== value) setParams({ ...Object.fromEntries(clears.map((name) => [name, ""])), [name]: parsed });
  };
  return (
    <label className={isMoment ? "field moment" : "field"}>
      <span>{label}</span>
      <input
        value={draft ?? value}
        placeholder={placeholder}
        list={suggestions && list}
        spellCheck={false}
        autoComplete="off"
        onChange={({ target, nativeEvent }) => {
          target.setCustomValidity("");
          setDraft(target.value);
          const wasPicked = !(nativeEvent instanceof InputEvent) || nativeEvent.inputType === "insertReplacementText";
          if (wasPicked && suggestions?.includes(target.value)) commit(target);
        }}
        onBlur={({ target }) => commit(target)}
        onKeyDown={({ key, currentTarget }) => key === "Enter" && commit(currentTarget)}
      />
      {suggestions && (
        <datalist id={list}>
          {suggestions.map((text) => (
            <option key={text} value={text} />
          ))}
        </datalist>
      )}
    </label>
  );
}

export function KindField() {
  const suggestions = useKinds().data?.map(resourceOf) ?? [];
  return <TextField label="Kind" name="resource" placeholder="all" suggestions={suggestions} clears={["name", "namespace"]} />;
}

/** `options` are values with their labels; the first is the default. */
export function SelectField({ label, name, options }: { label: string; name: string; options: [string, string][] }) {
  const value = useParams()[name] ?? options[0]?.[0];
  return (
    <label className="field">
      <span>{label}</span>
      <select value={value} onChange={({ target }) => setParams({ [name]: target.value })}>
        {options.map(([value, text]) => (
          <option key={value} value={value}>
            {text}
          </option>
        ))}
      </select>
    </label>
  );
}

export function CheckField({ label, name }: { label: string; name: string }) {
  const isChecked = !!useParams()[name];
  return (
    <label className="check">
      <input type="checkbox" checked={isChecked} onChange={({ target }) => setParams({ [name]: target.checked })} />
      {label}
    </label>
  );
}
