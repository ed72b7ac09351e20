// SPDX-License-Identifier: Apache-2.0

// Package certificates tests the operator's certificates with the real agent: renewals, and the choice by name.
package certificates
