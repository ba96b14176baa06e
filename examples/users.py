"""A replicated store of dataclasses, in which e-mail addresses are unique and no update is lost."""

from dataclasses import dataclass, replace
from datetime import date

from quorate import LocalCluster, Machine, Refused, Simulation, command, query


@dataclass(frozen=True)
class User:
    id: str
    email: str
    roles: frozenset[str] = frozenset()
    born: date | None = None
    logins: int = 0
    revision: int = 0  # incremented on each change


class Changed(Refused):
    """The user was modified concurrently: read it again."""


class Users(Machine):
    users: dict[str, User]
    by_email: dict[str, str]

    @command
    def save(self, user: User) -> User:
        before = self.users.get(user.id)
        if user.revision != (before.revision if before else 0):
            raise Changed(f"{user.id} has changed")
        if self.by_email.get(user.email, user.id) != user.id:
            raise Refused(f"{user.email} belongs to somebody else")
        if before:
            del self.by_email[before.email]
        self.by_email[user.email] = user.id
        self.users[user.id] = replace(user, revision=user.revision + 1)
        return self.users[user.id]

    @query
    def get(self, id: str) -> User | None:
        return self.users.get(id)

    @query
    def with_role(self, role: str) -> list[User]:
        return [user for user in self.users.values() if role in user.roles]


def log_in(client):
    users = Users.on(client)
    while True:
        ann = (yield users.get("ann")) or User("ann", "ann@example.org")
        try:
            saved = yield users.save(replace(ann, logins=ann.logins + 1))
        except Changed:
            continue
        assert saved.logins == saved.revision, "a login was lost"
        yield client.sleep(client.rng.unit() / 10)


def emails_are_unique(machine):
    assert machine.by_email == {user.email: user.id for user in machine.users.values()}


def main():
    for seed in range(10):
        Simulation(
            seed, 3, seconds=5, machine=Users, clients=[log_in, log_in], invariant=emails_are_unique
        ).run().check()
    print("10 runs under faults, and no update is lost")

    with LocalCluster(3, machine=Users) as cluster:
        users = Users.on(cluster)
        ann = users.save(User("ann", "ann@example.org", frozenset({"admin"}), date(1990, 12, 24)))
        users.save(replace(ann, email="ann@example.com"))
        print(f"admins: {', '.join(user.email for user in users.with_role('admin'))}")
        try:
            users.save(User("bob", "ann@example.com"))
        except Refused as error:
            print(f"refused: {error}")


if __name__ == "__main__":
    main()
