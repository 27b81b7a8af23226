// Inputs that are bound to a parameter of the URL. A text takes effect on Enter, or when it loses the focus.

import { useId, useState } from "react";
import { json, type Query, withQuery } from "../api/client";
import type { Revision } from "../api/types";
import { setParams, useParams } from "../state/location";

interface TextProps {
  label: string;
  name: string;
  placeholder?: string;
  suggestions?: string[];
  /** Takes a revision, a time or an age. */
  isMoment?: boolean;
  /** Turns a new text into parameters, if it is not simply this field's value. Its error is shown at the field. */
  read?: (text: string) => Query | Promise<Query>;
  /** Parameters that a new value clears. */
  clears?: string[];
}

/** The server has the one parser of moments. */
async function parseMoment(text: string): Promise<string> {
  const { parsed } = await json<Revision>(withQuery("/reckon/v1/revision", { parse: text }));
  return parsed ?? text;
}

export function TextField({ label, name, placeholder, suggestions, isMoment, read, clears = [] }: TextProps) {
  const value = useParams()[name] ?? "";
  const [draft, setDraft] = useState<string>();
  const list = useId();
  const paramsOf = async (text: string): Promise<Query> => {
    if (read) return read(text);
    return { [name]: isMoment && text ? await parseMoment(text) : text };
  };
  const commit = async (input: HTMLInputElement) => {
    const text = input.value.trim();
    if (text === value) return setDraft(undefined);

    try {
      const params = await paramsOf(text);
      if (input.value.trim() !== text) return;
      setDraft(undefined);
      setParams({ ...Object.fromEntries(clears.map((name) => [name, ""])), ...params });
    } catch (error) {
      input.setCustomValidity(error instanceof Error ? error.message : String(error));
      if (input === document.activeElement) input.reportValidity();
    }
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
