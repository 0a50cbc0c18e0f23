package operations

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/target"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/security/auth"
	"github.com/dialkv/dialkv/internal/text/format"
)

// User returns the command kvctl user.
func (cs *Commands) User() *cobra.Command {
	return cli.Group("user", "manage users and authentication tokens (requires TLS)", cs.userAddCommand(), cs.userTokenCommand(), cs.userRemoveCommand(), cs.userListCommand())
}

// Role returns the command kvctl role.
func (cs *Commands) Role() *cobra.Command {
	return cli.Group("role", "manage roles and their permissions (RBAC)", cs.roleGrantCommand(), cs.roleRevokeCommand(), cs.roleListCommand())
}

func (cs *Commands) userAddCommand() *cobra.Command {
	var roles []string
	cmd := &cobra.Command{
		Use: "add NAME", Short: "add a user, or replace the roles of one", Args: cli.RangeArgs(1, 1),
		Long: "add a user, or replace the roles of one\n\nA cluster without users lets every client with a certificate do everything. Adding the first user enables access control, and makes you a user with all permissions.",
		Example: `  kvctl user add alice
  kvctl user add bob --role readers,eu-team`,
		RunE: func(cmd *cobra.Command, args []string) error {
			added, err := target.CallAdmin(cmd.Context(), cs.target, kvpb.AdminClient.SetUser, &kvpb.SetUserRequest{Name: args[0], Roles: roles})
			if err != nil {
				return err
			}
			return cs.ui.Show(map[string]any{"name": args[0], "roles": append([]string{}, roles...), "you": added.GetYou()}, func() {
				fmt.Fprintf(cs.ui.Out, "%s is a user; kvctl role grant %s KEYSPACE/PREFIX read,write grants permissions\n", args[0], args[0])
				if added.GetYou() != "" {
					fmt.Fprintf(cs.ui.Out, "permissions are now enforced; you are %s and have all permissions\n", added.GetYou())
				}
			})
		},
	}
	cmd.Flags().StringSliceVar(&roles, "role", nil, "roles besides the one that has the user's own name")
	cs.target.CompleteRoles(cmd, "role")
	return cmd
}

func (cs *Commands) userTokenCommand() *cobra.Command {
	revoke := ""
	cmd := &cobra.Command{
		Use: "token NAME", Short: "create a token that authenticates a client without a certificate", Args: cli.RangeArgs(1, 1),
		Example: `  kvctl user token alice
  kvctl user token alice --revoke 3f9a01bc`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if revoke != "" {
				_, err := target.CallAdmin(cmd.Context(), cs.target, kvpb.AdminClient.RevokeToken, &kvpb.RevokeTokenRequest{User: args[0], Id: revoke})
				if err != nil {
					return err
				}
				return cs.ui.Show(map[string]string{"user": args[0], "revoked": revoke}, func() { fmt.Fprintf(cs.ui.Out, "token %s of %s is revoked\n", revoke, args[0]) })
			}
			token, err := target.CallAdmin(cmd.Context(), cs.target, kvpb.AdminClient.AddToken, &kvpb.AddTokenRequest{User: args[0]})
			if err != nil {
				return err
			}
			cs.ui.Progress("token %s of %s; it is shown only once. Set it as KV_TOKEN for kvctl, or as client.Config.Token", token.GetId(), args[0])
			return cs.ui.Show(map[string]string{"user": args[0], "id": token.GetId(), "token": token.GetSecret()}, func() { fmt.Fprintln(cs.ui.Out, token.GetSecret()) })
		},
	}
	cmd.Flags().StringVar(&revoke, "revoke", "", "revoke the token with this ID, as listed by kvctl user list")
	return cmd
}

func (cs *Commands) userRemoveCommand() *cobra.Command {
	return &cobra.Command{
		Use: "remove NAME", Short: "remove a user and revoke its tokens", Args: cli.RangeArgs(1, 1),
		Example: `  kvctl user remove alice`,
		RunE: func(cmd *cobra.Command, args []string) error {
			_, err := target.CallAdmin(cmd.Context(), cs.target, kvpb.AdminClient.RemoveUser, &kvpb.RemoveUserRequest{Name: args[0]})
			if err != nil {
				return err
			}
			return cs.ui.Show(map[string]string{"removed": args[0]}, func() { fmt.Fprintf(cs.ui.Out, "%s is no longer a user\n", args[0]) })
		},
	}
}

// userJSON describes a user with -o json.
type userJSON struct {
	Name   string      `json:"name"`
	Roles  []string    `json:"roles"`
	Tokens []tokenJSON `json:"tokens"`
}

type tokenJSON struct {
	ID      string    `json:"id"`
	Created time.Time `json:"created"`
}

func (cs *Commands) userListCommand() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list the users with their roles and tokens", Args: cli.RangeArgs(0, 0),
		Example: `  kvctl user list
  kvctl user list -o json`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			list, err := cs.target.ListAccess(cmd.Context())
			if err != nil {
				return err
			}
			users, rows := []userJSON{}, [][]string{{"USER", "ROLES", "TOKENS"}}
			for _, u := range list.GetUsers() {
				user, ids := userJSON{Name: u.GetName(), Roles: append([]string{}, u.GetRoles()...), Tokens: []tokenJSON{}}, []string(nil)
				for _, t := range u.GetTokens() {
					created := time.Unix(0, t.GetCreatedNs()).UTC()
					user.Tokens = append(user.Tokens, tokenJSON{t.GetId(), created})
					ids = append(ids, fmt.Sprintf("%s (%s)", t.GetId(), created.Format(time.DateOnly)))
				}
				users = append(users, user)
				rows = append(rows, []string{user.Name, format.Dash(strings.Join(user.Roles, ", ")), format.Dash(strings.Join(ids, ", "))})
			}
			return cs.ui.Show(map[string]any{"users": users, "you": list.GetYou()}, func() {
				if len(users) == 0 {
					fmt.Fprintln(cs.ui.Out, "no users: every client that the cluster accepts may do everything")
					return
				}
				cs.ui.Table(rows)
			})
		},
	}
}

// keysOf splits KEYSPACE, KEYSPACE/PREFIX or *.
func keysOf(arg string) (keyspace, prefix string, err error) {
	if arg == auth.Everything {
		return arg, "", nil
	}
	return cli.SplitKeyspace(arg)
}

func (cs *Commands) roleGrantCommand() *cobra.Command {
	return &cobra.Command{
		Use: "grant NAME KEYSPACE/PREFIX read,write", Short: "grant a user or role permissions on a key prefix", Args: cli.RangeArgs(3, 3),
		Long: `grant a user or role permissions on a key prefix

Each user has the role of its own name. The permissions are read, write, admin (change and delete the keyspace) and faults. '*' is every keyspace and the cluster itself.`,
		Example: `  kvctl role grant alice orders/eu/ read,write
  kvctl role grant readers orders read
  kvctl role grant operators "*" admin,faults`,
		RunE: func(cmd *cobra.Command, args []string) error {
			return cs.grant(cmd.Context(), args[0], args[1], strings.Split(args[2], ","))
		},
	}
}

func (cs *Commands) roleRevokeCommand() *cobra.Command {
	return &cobra.Command{
		Use: "revoke NAME KEYSPACE/PREFIX", Short: "revoke the permissions on a key prefix", Args: cli.RangeArgs(2, 2),
		Example: `  kvctl role revoke alice orders/eu/`,
		RunE:    func(cmd *cobra.Command, args []string) error { return cs.grant(cmd.Context(), args[0], args[1], nil) },
	}
}

func (cs *Commands) grant(ctx context.Context, role, keys string, rights []string) error {
	keyspace, prefix, err := keysOf(keys)
	if err != nil {
		return err
	}
	parsed, err := auth.ParseRights(rights)
	if err != nil {
		return err
	}
	granted := &kvpb.KeyRange{Keyspace: keyspace, Prefix: prefix, Rights: parsed.Names()}
	_, err = target.CallAdmin(ctx, cs.target, kvpb.AdminClient.Grant, &kvpb.GrantRequest{Role: role, Range: granted})
	if err != nil {
		return err
	}
	return cs.ui.Show(grantJSON{role, keyspace, prefix, append([]string{}, parsed.Names()...)}, func() {
		if parsed == 0 {
			fmt.Fprintf(cs.ui.Out, "%s no longer has permissions on %s\n", role, keys)
			return
		}
		fmt.Fprintf(cs.ui.Out, "%s may %s %s\n", role, strings.Join(parsed.Names(), ", "), keys)
	})
}

// grantJSON describes the rights of a role to a prefix with -o json.
type grantJSON struct {
	Role     string   `json:"role"`
	Keyspace string   `json:"keyspace"`
	Prefix   string   `json:"prefix"`
	Rights   []string `json:"rights"`
}

func (cs *Commands) roleListCommand() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list the roles with their permissions", Args: cli.RangeArgs(0, 0),
		Example: `  kvctl role list
  kvctl role list -o json`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			list, err := cs.target.ListAccess(cmd.Context())
			if err != nil {
				return err
			}
			grants, rows := []grantJSON{}, [][]string{{"ROLE", "KEYS", "RIGHTS"}}
			for _, r := range list.GetRoles() {
				for _, g := range r.GetGrants() {
					grants = append(grants, grantJSON{r.GetName(), g.GetKeyspace(), g.GetPrefix(), g.GetRights()})
					keys := g.GetKeyspace()
					if g.GetPrefix() != "" {
						keys += "/" + g.GetPrefix()
					}
					rows = append(rows, []string{r.GetName(), keys, strings.Join(g.GetRights(), ",")})
				}
			}
			return cs.ui.Show(map[string]any{"grants": grants}, func() {
				if len(grants) == 0 {
					fmt.Fprintln(cs.ui.Out, "no roles")
					return
				}
				cs.ui.Table(rows)
			})
		},
	}
}
