package client_test

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/store"
)

func ExampleClient_SaveBackup() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c := open(ctx)
	defer c.Close()
	notes, err := c.CreateKeyspace(ctx, client.KeyspaceConfig{Name: "saved-notes", Mode: store.CP})
	check(err)
	_, err = notes.Put(ctx, "monday", []byte("buy tea"))
	check(err)

	var file bytes.Buffer
	_, err = c.SaveBackup(ctx, &file, client.BackupConfig{})
	check(err)
	saved, err := client.VerifyBackup(bytes.NewReader(file.Bytes()))
	check(err)
	check(c.RecordBackup(ctx, saved))

	check(c.DeleteKeyspace(ctx, "saved-notes"))
	_, err = c.RestoreBackup(ctx, bytes.NewReader(file.Bytes()), client.RestoreConfig{Keyspaces: []string{"saved-notes"}, SkipUsers: true})
	check(err)
	item, err := notes.Get(ctx, "monday")
	check(err)
	fmt.Printf("%s\n", item.Value)
	check(c.DeleteKeyspace(ctx, "saved-notes"))
	// Output: buy tea
}

func ExampleClient_RecoverGroups() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c := open(ctx)
	defer c.Close()
	_, err := c.CreateKeyspace(ctx, client.KeyspaceConfig{Name: "thumbnails", Mode: store.AP, Groups: 4})
	check(err)

	// Without a backup the group begins empty. That is refused here, because its replicas answer.
	_, err = c.RecoverGroups(ctx, client.RecoverConfig{Keyspace: "thumbnails", Groups: []uint32{2}})
	fmt.Println(store.AsError(err).Msg)
	check(c.DeleteKeyspace(ctx, "thumbnails"))
	// Output: thumbnails has no lost group 2; nothing was changed
}
