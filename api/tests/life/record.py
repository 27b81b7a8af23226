"""What the test has written and issued, and so what a recovery must and must not give back. It asks the cluster for nothing."""

from dataclasses import dataclass, field


@dataclass(frozen=True)
class Version:
    """A value of a Secret in the namespace `shop`."""

    secret: str
    value: str
    revision: int


@dataclass(frozen=True)
class Credential:
    description: str
    # The CA's certificate or the generation of token keys that vouches for it.
    signer: str
    # The `user` of a kubeconfig.
    user: dict[str, str]


@dataclass
class Record:
    # As PEM. The first one signs.
    authorities: list[str] = field(default_factory=list)
    # Oldest first.
    versions: list[Version] = field(default_factory=list)
    shredded: set[Version] = field(default_factory=set)
    expired: set[Version] = field(default_factory=set)
    valid: list[Credential] = field(default_factory=list)
    withdrawn: list[Credential] = field(default_factory=list)
    token_generation: int = 1

    @property
    def token_signer(self) -> str:
        return f"token keys {self.token_generation}"

    def current(self, revision: int) -> dict[str, Version]:
        """Each Secret's version at that revision."""
        return {it.secret: it for it in self.versions if it.revision <= revision}

    def withdraw(self, credentials: list[Credential]) -> None:
        self.withdrawn += credentials
        self.valid = [it for it in self.valid if it not in credentials]

    def signed_by(self, signer: str) -> list[Credential]:
        return [it for it in self.valid if it.signer == signer]
