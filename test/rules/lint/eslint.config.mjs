// SPDX-License-Identifier: Apache-2.0

// Paths are relative to the top of the repository, where lint.sh runs ESLint.
import js from "@eslint/js";
import globals from "globals";

export default [
  js.configs.recommended,
  { files: ["agent/**", "internal/**"], languageOptions: { globals: globals.browser } },
  { files: ["agent/identity/**", "internal/**"], languageOptions: { sourceType: "script" } },
  { ignores: ["agent/**", "internal/**"], languageOptions: { globals: globals.node } },
];
