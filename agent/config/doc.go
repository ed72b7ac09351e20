// SPDX-License-Identifier: Apache-2.0

// Package config reads and checks the agent's configuration, a YAML file.
//
// It owns the schema, the defaults (defaults.go) and the error messages. It reports all mistakes at once, each with its line, column
// and a hint. It uses packages openid and servercert to check providers and certificates. The caller supplies the
// checks of rules and of the host: see Hooks.
package config
