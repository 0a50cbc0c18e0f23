package httpapi

import (
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
)

// Generators send a body as JSON unless the document says that it is binary, and the key would get the quotes.
func TestDocumentDeclaresValuesAsBytes(t *testing.T) {
	doc, err := openapi3.NewLoader().LoadFromData(Document)
	if err != nil {
		t.Fatal(err)
	}
	key := doc.Paths.Value("/v1/keyspaces/{keyspace}/keys/{key}")
	sent := key.Put.RequestBody.Value.Content
	if len(sent) != 1 {
		t.Errorf("a PUT has %d types", len(sent))
	}
	for method, content := range map[string]openapi3.Content{"PUT": sent, "GET": key.Get.Responses.Status(200).Value.Content} {
		if value := content[bytesType]; value == nil || value.Schema == nil || value.Schema.Value.Format != "binary" {
			t.Errorf("the value of a %s is not binary", method)
		}
	}
}
