# SPDX-License-Identifier: Apache-2.0
apiVersion: v2
name: curfew
description: Gateway pods that close connections when a session expires or is killed, and a connector for them
type: application
version: 1.1.0
kubeVersion: ">=1.30.0-0"
