// tests/tidy/eslint.config.js - ESLint's recommended rules, for lint.sh.
const js = require("@eslint/js");
const globals = require("globals");

module.exports = [js.configs.recommended, { languageOptions: { globals: globals.node } }];
