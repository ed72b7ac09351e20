// SPDX-License-Identifier: Apache-2.0

// This program kills a user's sessions with a client that oapi-codegen generates from the OpenAPI file.
// Its arguments are the agent's URL, a bearer token and the user.
package main

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"os"

	_ "github.com/oapi-codegen/runtime" // for the generated code
)

func main() {
	client, err := NewClientWithResponses(os.Args[1], WithRequestEditorFn(func(_ context.Context, r *http.Request) error {
		r.Header.Set("Authorization", "Bearer "+os.Args[2])
		return nil
	}))
	if err != nil {
		log.Fatal(err)
	}

	resp, err := client.KillWithResponse(context.Background(), KillRequest{Subject: &os.Args[3]})
	if err != nil {
		log.Fatal(err)
	}
	if resp.JSON200 == nil {
		log.Fatalf("%s: %s", resp.Status(), resp.Body)
	}
	fmt.Printf("over: %v, sessions: %d\n", resp.JSON200.Verdict.Over, len(*resp.JSON200.Sessions))
}
