// SPDX-License-Identifier: Apache-2.0

// Package config reads and validates the agent's YAML configuration file.
//
// It owns the schema, the defaults (defaults.go), and the error messages. It reports all errors in one pass, each with
// a line, a column, and a hint. It uses packages openid and servercert to validate providers and certificates. The
// caller supplies the checks for rules and for the host; see Hooks.
package config
