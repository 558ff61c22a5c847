package gateway_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/chancery-dev/chancery/projector/gateway"
)

func TestTheDocumentationListsTheFeatures(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/gateway-api.md")
	if err != nil {
		t.Fatal(err)
	}
	var table strings.Builder
	table.WriteString("| feature | what works |\n|---|---|\n")
	for _, f := range gateway.Features {
		fmt.Fprintf(&table, "| %s | %s |\n", f.Name, f.Meaning)
	}
	if !strings.Contains(string(page), table.String()+"\n") {
		t.Errorf("docs/reference/gateway-api.md must have this table:\n%s", &table)
	}
}
