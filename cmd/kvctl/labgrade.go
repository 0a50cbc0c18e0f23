package main

import "github.com/spf13/cobra"

// challengeCommands returns the commands of kvctl lab for challenges.
func (a *app) challengeCommands() []*cobra.Command { return nil }
