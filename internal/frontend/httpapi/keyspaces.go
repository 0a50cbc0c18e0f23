package httpapi

import (
	"cmp"
	"context"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/store"
)

// keyspaceJSON describes a keyspace.
type keyspaceJSON struct {
	Name       string `json:"name"`
	Mode       string `json:"mode"`
	Conflict   string `json:"conflict,omitempty"`
	W          string `json:"w,omitempty"`
	Durability string `json:"durability,omitempty"`
	LeaderZone string `json:"leader_zone,omitempty"`
	Quota      uint64 `json:"quota_bytes,omitempty"`
	ReadOnly   bool   `json:"read_only,omitempty"`
	Groups     uint32 `json:"groups"`
}

func keyspaceOf(k client.KeyspaceConfig) keyspaceJSON {
	out := keyspaceJSON{Name: k.Name, Mode: k.Mode.String(), Groups: k.Groups, LeaderZone: k.LeaderZone, Quota: k.Quota, ReadOnly: k.ReadOnly}
	if k.Mode == store.AP {
		out.Conflict, out.W, out.Durability = k.Policy.String(), k.W.String(), k.Durability.String()
	}
	return out
}

func (c *call) keyspaces() (any, error) {
	if err := c.parameters().err; err != nil {
		return nil, err
	}
	known, err := c.client.Keyspaces(c.Context())
	if err != nil {
		return nil, err
	}
	list := []keyspaceJSON{}
	for _, k := range known {
		if !backup.IsStaging(k.Name) {
			list = append(list, keyspaceOf(k))
		}
	}
	return map[string]any{"keyspaces": list}, nil
}

// newKeyspaceJSON asks for a keyspace. Missing fields have the defaults of kvctl keyspace create.
type newKeyspaceJSON struct {
	Name       string `json:"name"`
	Mode       string `json:"mode"`
	Conflict   string `json:"conflict"`
	W          string `json:"w"`
	Durability string `json:"durability"`
	LeaderZone string `json:"leader_zone"`
	Quota      uint64 `json:"quota_bytes"`
	Groups     uint32 `json:"groups"`
	Replicas   uint32 `json:"replicas"`
}

func (in newKeyspaceJSON) config() (cfg client.KeyspaceConfig, err error) {
	cfg = client.KeyspaceConfig{Name: in.Name, Groups: in.Groups, Replicas: in.Replicas, LeaderZone: in.LeaderZone, Quota: in.Quota}
	if cfg.Mode, err = named("mode", in.Mode, store.CP, store.AP); err != nil {
		return cfg, err
	}
	if cfg.W, err = store.ParseW(in.W); err == nil && in.Conflict != "" {
		cfg.Policy, err = store.ParsePolicy(in.Conflict)
	}
	if err == nil && in.Durability != "" {
		cfg.Durability, err = store.ParseDurability(in.Durability)
	}
	return cfg, cmp.Or(contract.CheckName("keyspace", in.Name), err)
}

// createKeyspace creates a keyspace, and answers when all its groups serve.
func (c *call) createKeyspace() (any, error) {
	var in newKeyspaceJSON
	if err := c.input(&in); err != nil {
		return nil, err
	}
	cfg, err := in.config()
	if err != nil {
		return nil, err
	}
	if err := c.occupy(c.api.requests); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(c.Context(), cmp.Or(c.timeout, maxTimeout))
	defer cancel()
	if _, err := c.client.CreateKeyspace(ctx, cfg); err != nil {
		return nil, err
	}
	return map[string]any{"outcome": store.OK}, nil
}
