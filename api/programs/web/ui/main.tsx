// The entry point: finds the user's credentials, and renders the console.

import { QueryClientProvider } from "@tanstack/react-query";
import { createRoot } from "react-dom/client";
import { queryClient } from "./api/queries";
import { startSession } from "./api/session";
import { App } from "./app";
import { applyTheme, savedTheme } from "./state/theme";
import "./styles/base.css";
import "./styles/shell.css";
import "./styles/components.css";
import "./styles/views.css";
import "./styles/timeline.css";
import "./styles/health.css";

applyTheme(savedTheme());
await startSession();
const root = document.getElementById("root");
if (root) {
  createRoot(root).render(
    <QueryClientProvider client={queryClient}>
      <App />
    </QueryClientProvider>,
  );
}
