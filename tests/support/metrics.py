"""Reads metrics in the text format of Prometheus."""

from prometheus_client.parser import text_string_to_metric_families

from quorate.actors.metrics.catalogue import PREFIX


def parsed(text):
    """The samples of a page: {(name without prefix, labels): value}."""
    return {
        (sample.name.removeprefix(PREFIX), frozenset(sample.labels.items())): sample.value
        for family in text_string_to_metric_families(text)
        for sample in family.samples
    }


def value(text, name, **labels):
    return parsed(text)[name, frozenset(labels.items())]


def scrape(daemon):
    """A daemon's metrics: {(name without prefix, labels beside the node): value}."""
    code, text = daemon.ask("/metrics")
    assert code == 200
    found = {}
    for family in text_string_to_metric_families(text):
        for sample in family.samples:
            labels = dict(sample.labels)
            assert labels.pop("node") == daemon.id
            found[sample.name.removeprefix(PREFIX), *labels.values()] = sample.value
    return found
