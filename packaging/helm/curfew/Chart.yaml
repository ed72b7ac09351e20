# SPDX-License-Identifier: Apache-2.0
apiVersion: v2
name: curfew
description: Gateways that end connections when sessions end, and a connector for them
type: application
version: 1.1.0
kubeVersion: ">=1.30.0-0"
