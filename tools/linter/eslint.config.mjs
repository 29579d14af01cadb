// For `make lint-scripts`, which copies it next to ESLint's libraries, and runs it in the root of the repository.
import { globSync, readFileSync } from 'node:fs';

import js from '@eslint/js';
import { Linter } from 'eslint';
import { defineConfig, globalIgnores } from 'eslint/config';
import globals from 'globals';
import typescript from 'typescript-eslint';

const pages = ['gateway/console/*.js'];
const guests = ['clients/tests/guest.js', 'examples/**/*.js', 'wasi/**/*.js'];

// The console joins its scripts into one for each page, so they use each other's names without imports.
const scripts = globSync(pages).map(file => {
  const linter = new Linter();
  linter.verify(readFileSync(file, 'utf8'), { languageOptions: { sourceType: 'module' } });
  const [global, module] = linter.getSourceCode()?.scopeManager.scopes ?? []; // none after a syntax error
  return { file, declares: module?.variables.map(v => v.name) ?? [], needs: global?.through.map(r => r.identifier.name) ?? [] };
});
const joined = scripts.map(({ file, needs }) => {
  const others = scripts.filter(other => other.file !== file);
  const borrowed = needs.filter(name => others.some(other => other.declares.includes(name)));
  return {
    files: [file],
    languageOptions: { globals: Object.fromEntries(borrowed.map(name => [name, 'writable'])) },
    rules: { 'no-unused-vars': ['error', { varsIgnorePattern: `^(${others.flatMap(other => other.needs).map(RegExp.escape).join('|')})$` }] },
  };
});

export default defineConfig(
  globalIgnores(['bin', 'jepsen-runs', 'clients/typescript/dist', 'gateway/console/uplot']),
  js.configs.recommended,
  { rules: { eqeqeq: ['error', 'smart'], 'no-var': 'error', 'prefer-const': ['error', { destructuring: 'all', ignoreReadBeforeAssign: true }] } },
  { ignores: [...pages, ...guests], languageOptions: { globals: globals.nodeBuiltin } },
  { files: ['tools/interop/testdata/*.js'], languageOptions: { sourceType: 'commonjs', globals: globals.node } },
  { files: guests, languageOptions: { globals: globals.serviceworker } },
  // The browser's tests have functions that run in the page.
  { files: [...pages, 'gateway/console/browser/*.mjs'], languageOptions: { globals: globals.browser } },
  joined,
  // The node puts these before the scripts.
  { files: ['gateway/console/signout.js'], languageOptions: { globals: { noSecret: 'readonly' } } },
  { files: ['gateway/console/plots.js'], languageOptions: { globals: { uPlot: 'readonly', plotsStyle: 'readonly' } } },
  {
    files: ['**/*.ts'],
    extends: [typescript.configs.recommendedTypeChecked],
    languageOptions: { parserOptions: { projectService: true, tsconfigRootDir: process.cwd() } },
    rules: { '@typescript-eslint/explicit-module-boundary-types': 'error' },
  },
);
