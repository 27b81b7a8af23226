"""What must hold on Reckon whatever Kubernetes does. No accepted difference excuses a breach, and one breach fails the run."""

from record import Record, State

from invariants import budgets, devices, pod_count, ready_pods, retained_claims

OF_EACH_CHANGE = [retained_claims.check, ready_pods.check, budgets.check, pod_count.check, devices.check]


def breaches(record: Record) -> list[str]:
    """Checks each recorded change, and the state after the last one."""
    state = State(record)
    found = [breach for transition in state.replay() for check in OF_EACH_CHANGE for breach in check(state, transition)]
    found += retained_claims.check_at_rest(state)
    return list(dict.fromkeys(found))
