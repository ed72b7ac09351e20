// SPDX-License-Identifier: Apache-2.0

// Prints the pods of the cluster in $KUBECONFIG, one name a line.
import { CoreV1Api, KubeConfig } from "@kubernetes/client-node";

const config = new KubeConfig();
config.loadFromDefault();

const pods = await config.makeApiClient(CoreV1Api).listNamespacedPod({ namespace: "default" });
for (const pod of pods.items) console.log(pod.metadata.name);
