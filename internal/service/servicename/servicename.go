// SPDX-License-Identifier: Apache-2.0

// Package servicename parses service names. A service that belongs to a node or a connector is named SERVICE.HOST, such
// as ssh.web17.
//
// A node can have two services with the same plain name: its own, and one for connectors. Look up settings by Key, and
// only use Plain for what users and policies see.
package servicename

import "strings"

// Plain returns the name that a service has in the configuration.
func Plain(name string) string {
	plain, _, _ := strings.Cut(name, ".")
	return plain
}

// Key returns the key of the settings for a connection's service: ssh for the node's own service, and ssh.* for
// ssh.web17. A node knows its own services by their plain names, so any host is a connector. A key is its own key.
func Key(name string) string {
	if strings.Contains(name, ".") {
		return KeyForConnectors(name)
	}
	return name
}

// KeyForConnectors returns the Key that a service has at all connectors.
func KeyForConnectors(name string) string { return Plain(name) + ".*" }

// KeyForTrackedUse replaces KeyForConnectors in a node's memory of used services, if the login was tracked.
func KeyForTrackedUse(name string) string { return Plain(name) + ".+" }

// Host returns the node or the connector in a name, or "".
func Host(name string) string {
	_, host, _ := strings.Cut(name, ".")
	return host
}

// Matches reports whether a service is the wanted one. A plain wanted name stands for that service on all hosts.
func Matches(name, wanted string) bool { return name == wanted || Plain(name) == wanted }
