// SPDX-License-Identifier: Apache-2.0

// Package servicename reads the names of services. One that belongs to a node or a connector is SERVICE.HOST, such as
// ssh.web17. Its settings are those of the plain name, ssh.
package servicename

import "strings"

// Plain returns the name that a service has in the configuration.
func Plain(name string) string {
	plain, _, _ := strings.Cut(name, ".")
	return plain
}

// Host returns the node or the connector in a name, or "".
func Host(name string) string {
	_, host, _ := strings.Cut(name, ".")
	return host
}

// Matches reports whether a service is the wanted one. A plain wanted name stands for that service on all hosts.
func Matches(name, wanted string) bool { return name == wanted || Plain(name) == wanted }
