"""Reads what the processes of a test have noted; see `programs/journal.py`."""

from tests.support.waiting import until


class Journal:
    def __init__(self, folder):
        self._path = folder / "journal"
        self._path.touch()
        self.environment = {"JOURNAL": str(self._path)}

    def values(self, event, *processes):
        """Return the values of an event, as these processes have noted them; by default, as any has."""
        *lines, _incomplete = self._path.read_text(encoding="utf-8").split("\n")
        pids = {str(process.pid) for process in processes}
        notes = [line.split() for line in lines]
        assert [note for note in notes if note[0] == "failed"] == [], "a call has failed; see that process's log"
        return [value for noted, pid, value in notes if noted == event and (pid in pids or not pids)]

    def wait_for(self, wanted, more=2):
        """Wait for more notes of each tuple: an event, and the processes that may note it."""
        targets = {each: len(self.values(*each)) + more for each in wanted}
        for each, target in targets.items():
            until(lambda each=each, target=target: len(self.values(*each)) >= target, f"for {each}")

    def missing_ticks(self):
        ticks = {int(number) for number in self.values("ticked")}
        return set(range(min(ticks), max(ticks))) - ticks
