package catalog

import (
	"fmt"
	"testing"

	"github.com/dialkv/dialkv/internal/security/auth"
)

func TestDormantGrantsDoNotFillARole(t *testing.T) {
	full := auth.Role{Name: "r"}
	for i := range maxGrants {
		full.Grants = append(full.Grants, auth.Grant{Keyspace: 7, Name: "deleted", Prefix: fmt.Sprint(i), Rights: auth.Read})
	}
	record, err := encodeRole(full)
	if err != nil {
		t.Fatal(err)
	}
	s := &shelf{values: map[string][]byte{rolePrefix + "r": record}}
	c := New(s, s)
	look(t, c)

	if err := c.Grant(t.Context(), "r", auth.Everything, "", auth.Read); err != nil {
		t.Fatal(err)
	}
	look(t, c)
	if roles := c.ActiveRoles(); len(roles) != 1 || len(roles[0].Grants) != 1 {
		t.Errorf("the roles are %v, want one with the new grant", roles)
	}
}
