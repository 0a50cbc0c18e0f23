package clusterversion

import "testing"

// Data directories and the catalog store the steps.
func TestEachVersionIsPreparedBeforeItIsUsed(t *testing.T) {
	for step, want := range map[Step][2]Version{1: {1, 1}, 2: {1, 2}, 3: {2, 2}, 4: {2, 3}, 5: {3, 3}} {
		if got := [2]Version{step.Version(), step.Required()}; got != want {
			t.Errorf("step %d uses and requires the versions %v, want %v", step, got, want)
		}
	}
}

func TestFeatureIsAllowedFromItsVersionOn(t *testing.T) {
	l := NewLocal(Oldest)
	if l.Allows(EntryBudgets) {
		t.Errorf("version %d allows entry budgets", Oldest)
	}
	l.Raise(Newest)
	l.Raise(Oldest)
	if !l.Allows(EntryBudgets) {
		t.Errorf("after the raise, the version is %d", l.Get())
	}
}
