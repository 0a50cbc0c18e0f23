package rpc

import (
	"cmp"
	"context"
	"math"
	"strings"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	reflectionalphapb "google.golang.org/grpc/reflection/grpc_reflection_v1alpha"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/security/auth"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// requirement is what a method requires of its caller. The zero requirement is to be a user or a node.
type requirement struct {
	public           bool        // anybody may call it
	nodesOnly        bool        // users may not call it
	forwarded        bool        // the node sends the request on with its own certificate
	checkedByHandler bool        // which checks each request, and answers it with the error
	audited          bool        // although it needs no administrative right
	rights           auth.Rights // to the keyspace that the request names, or else to the cluster
}

// requirements has every method of the server. A method that is missing here is refused.
var requirements = map[string]requirement{
	healthpb.Health_Check_FullMethodName: {public: true},
	healthpb.Health_Watch_FullMethodName: {public: true},
	healthpb.Health_List_FullMethodName:  {public: true},

	reflectionpb.ServerReflection_ServerReflectionInfo_FullMethodName:      {},
	reflectionalphapb.ServerReflection_ServerReflectionInfo_FullMethodName: {}, // many clients know only this version

	kvpb.KV_Read_FullMethodName:     {checkedByHandler: true},
	kvpb.KV_Write_FullMethodName:    {checkedByHandler: true},
	kvpb.KV_Watch_FullMethodName:    {checkedByHandler: true},
	kvpb.KV_Feed_FullMethodName:     {checkedByHandler: true},
	kvpb.KV_Many_FullMethodName:     {checkedByHandler: true},
	kvpb.KV_Topology_FullMethodName: {},

	kvpb.KV_CompactSession_FullMethodName: {checkedByHandler: true},
	kvpb.KV_MissedWrites_FullMethodName:   {checkedByHandler: true},
	kvpb.KV_CheckSession_FullMethodName:   {checkedByHandler: true},

	// The node's own client sends these requests on, with the name of the caller.
	kvpb.Front_Read_FullMethodName:  {forwarded: true},
	kvpb.Front_Write_FullMethodName: {forwarded: true},
	kvpb.Front_Watch_FullMethodName: {forwarded: true},
	kvpb.Front_Feed_FullMethodName:  {forwarded: true},

	kvpb.Peer_Stream_FullMethodName:      {nodesOnly: true},
	kvpb.Admin_Join_FullMethodName:       {nodesOnly: true},
	kvpb.Admin_GossipKeys_FullMethodName: {nodesOnly: true},

	kvpb.Scripts_AddScript_FullMethodName:    {nodesOnly: true},
	kvpb.Scripts_GetScript_FullMethodName:    {nodesOnly: true},
	kvpb.Scripts_FlushScripts_FullMethodName: {nodesOnly: true},

	kvpb.Admin_Status_FullMethodName:          {},
	kvpb.Admin_BalancePlan_FullMethodName:     {},
	kvpb.Admin_Placement_FullMethodName:       {},
	kvpb.Admin_CheckLinks_FullMethodName:      {},
	kvpb.Admin_Faults_FullMethodName:          {},
	kvpb.Admin_Dump_FullMethodName:            {rights: auth.Read},
	kvpb.Admin_Digest_FullMethodName:          {rights: auth.Read},
	kvpb.Admin_Inspect_FullMethodName:         {rights: auth.Read}, // a log has the writes to all keys
	kvpb.Admin_SaveSnapshot_FullMethodName:    {rights: auth.Read},
	kvpb.Admin_CreateKeyspace_FullMethodName:  {rights: auth.Admin},
	kvpb.Admin_DeleteKeyspace_FullMethodName:  {rights: auth.Admin},
	kvpb.Admin_AlterKeyspace_FullMethodName:   {rights: auth.Admin},
	kvpb.Admin_Migrate_FullMethodName:         {rights: auth.Admin},
	kvpb.Admin_RestoreSnapshot_FullMethodName: {rights: auth.Admin},
	kvpb.Admin_TransferLeader_FullMethodName:  {rights: auth.Admin},
	kvpb.Admin_RemoveNode_FullMethodName:      {rights: auth.Admin},
	kvpb.Admin_CancelRemoval_FullMethodName:   {rights: auth.Admin},
	kvpb.Admin_Drain_FullMethodName:           {rights: auth.Admin},
	kvpb.Admin_PauseBalancing_FullMethodName:  {rights: auth.Admin},
	kvpb.Admin_Access_FullMethodName:          {rights: auth.Admin},
	kvpb.Admin_SetUser_FullMethodName:         {rights: auth.Admin},
	kvpb.Admin_RemoveUser_FullMethodName:      {rights: auth.Admin},
	kvpb.Admin_AddToken_FullMethodName:        {rights: auth.Admin},
	kvpb.Admin_RevokeToken_FullMethodName:     {rights: auth.Admin},
	kvpb.Admin_Grant_FullMethodName:           {rights: auth.Admin},
	kvpb.Admin_RotateGossipKey_FullMethodName: {rights: auth.Admin},
	kvpb.Admin_FinishUpgrade_FullMethodName:   {rights: auth.Admin},
	kvpb.Admin_OpenPage_FullMethodName:        {audited: true}, // the page shows what its user may see
	kvpb.Admin_SetFaults_FullMethodName:       {rights: auth.Faults},
	kvpb.Admin_SlowDisk_FullMethodName:        {rights: auth.Faults},
	kvpb.Admin_Skew_FullMethodName:            {rights: auth.Faults},

	kvpb.Migration_Barrier_FullMethodName:     {nodesOnly: true},
	kvpb.Migration_ExportKeys_FullMethodName:  {nodesOnly: true},
	kvpb.Migration_ImportKeys_FullMethodName:  {nodesOnly: true},
	kvpb.Migration_Steps_FullMethodName:       {nodesOnly: true},
	kvpb.Migration_Coordinates_FullMethodName: {nodesOnly: true},

	kvpb.Backup_BeginBackup_FullMethodName:     {rights: auth.Read | auth.Admin}, // it returns the hashes of tokens
	kvpb.Backup_SaveGroup_FullMethodName:       {rights: auth.Read},
	kvpb.Backup_RecordBackup_FullMethodName:    {rights: auth.Admin},
	kvpb.Backup_BeginRestore_FullMethodName:    {rights: auth.Admin},
	kvpb.Backup_RestoreGroup_FullMethodName:    {rights: auth.Admin},
	kvpb.Backup_PublishKeyspace_FullMethodName: {rights: auth.Admin},
	kvpb.Backup_ResetGroups_FullMethodName:     {rights: auth.Admin},
	kvpb.Backup_PublishGroup_FullMethodName:    {rights: auth.Admin},
	kvpb.Backup_RestoreAccess_FullMethodName:   {rights: auth.Admin},
}

// unidentified is the user that a node names when it forwards a request of a caller without certificate
// or token. No user can have this name.
const unidentified = "-"

// authorizeCall returns an error if the caller may not call the method with this request.
func (c *Config) authorizeCall(ctx context.Context, method string, request any) error {
	r, known := requirements[method]
	who := callerOf(ctx)
	switch {
	case c.Access == nil || r.public || r.checkedByHandler:
		return nil
	case !known:
		return &store.Error{Code: store.Denied, Msg: method + " has no declared right"}
	case who.err != nil:
		return c.countRejected(who, who.err)
	case r.nodesOnly && who.node == "":
		return &store.Error{Code: store.Denied, Msg: "only nodes may do that", Try: "a certificate of kvctl cert node"}
	case r.rights&(auth.Admin|auth.Faults) != 0 && mutant.M51:
		return nil
	}
	if r.forwarded || r.nodesOnly && method != kvpb.Admin_Join_FullMethodName { // Join tells a removed node what to do
		if err := c.checkExpelled(who); err != nil {
			return err
		}
	}
	if named, ok := request.(interface{ GetKeyspaceId() uint64 }); ok && named.GetKeyspaceId() == contract.CatalogKeyspace {
		r.rights |= auth.Admin // it has the users and the keys of the nodes
	}
	return c.countRejected(who, c.authorize(ctx, "", r.rights, c.targetOf(request)))
}

// Recheck returns a function that returns an error once the caller with this context may not call the
// method any more, or its certificate has expired. The method must concern the whole cluster.
func (c Config) Recheck(ctx context.Context, method string) func(context.Context) error {
	who := callerOf(ctx)
	return func(ctx context.Context) error {
		if who.shown.Expired() {
			return hint.NeedsCertificate.On(unauthenticated("the client's certificate has expired", ""))
		}
		return c.authorizeCall(context.WithValue(ctx, callerKey{}, who), method, nil)
	}
}

// targetOf returns the keyspace that a request names, or the cluster.
func (c *Config) targetOf(request any) auth.Target {
	var id uint64
	name := ""
	switch r := request.(type) {
	case *kvpb.DeleteKeyspaceRequest:
		name = r.GetName()
	case *kvpb.AlterKeyspaceRequest:
		name = r.GetName()
	case *kvpb.MigrateRequest:
		name = r.GetName()
	case *kvpb.TransferLeaderRequest:
		id, name = r.GetKeyspaceId(), r.GetKeyspace()
	case interface{ GetKeyspaceId() uint64 }: // of replicas and snapshots
		id = r.GetKeyspaceId()
	default:
		return auth.Target{}
	}
	t := c.Node.Topology()
	k, ok := t.KeyspaceByID(id)
	if !ok {
		k, ok = t.Keyspace(name)
	}
	switch {
	case k.ID == contract.CatalogKeyspace:
		return auth.Target{}
	case !ok:
		return auth.Target{Keyspace: math.MaxUint64, Name: name} // a right to everything suffices
	}
	return auth.Target{Keyspace: k.Origin(), Name: k.Name}
}

// identified is a stream whose context has the caller. It checks the first message.
type identified struct {
	streamWithContext
	cfg     Config
	method  string
	checked bool
	first   any
}

func (s *identified) RecvMsg(m any) error {
	err := s.ServerStream.RecvMsg(m)
	if err != nil || s.checked {
		return err
	}
	s.checked, s.first = true, m
	return s.cfg.authorizeCall(s.ctx, s.method, m)
}

// SendMsg checks the caller again, because its rights may have changed since the stream began.
func (s *identified) SendMsg(m any) error {
	if s.checked {
		if err := s.cfg.authorizeCall(s.ctx, s.method, s.first); err != nil {
			return err
		}
	}
	return s.ServerStream.SendMsg(m)
}

// forUser returns a context in which the node's own client sends requests for the caller, if the
// method is one of those that are sent on.
func (c *Config) forUser(ctx context.Context, method string) context.Context {
	who := callerOf(ctx)
	if c.Access == nil || who.node != "" || !strings.HasPrefix(method, "/"+kvpb.Front_ServiceDesc.ServiceName+"/") {
		return ctx
	}
	return protocol.WithUser(ctx, cmp.Or(who.user, unidentified))
}
