"""Runs the tests of a package of Tempest, and writes each result as a line of JSON.

usage: run.py PACKAGE PATTERN WORKERS OUTPUT

Unlike `tempest run` it imports the tests once, and forks for each class.
"""
import collections
import gc
import importlib
import json
import logging
import multiprocessing
import re
import sys
import types
import unittest

import testtools
from tempest.api.compute.admin import test_live_migration
from tempest.lib.common import rest_client
from tempest.lib.services.network import subnets_client

# These classes change or count what all projects share, so nothing runs beside them.
ALONE = re.compile(r"Aggregates|AutoAllocat|QuotaClasses|VolumesServices|DefaultSubnetPool")

classes = collections.defaultdict(unittest.TestSuite)


def name_of(test):
    """Returns MODULE.CLASS.METHOD, also for a failure in setUpClass or tearDownClass."""
    name = re.sub(r"^(\w+) \((.*)\)$", r"\2.\1", test.id())
    return re.sub(r"\[.*\]", "", name)


class Results(unittest.TestResult):
    def __init__(self):
        super().__init__()
        self.passed = []

    def addSuccess(self, test):
        self.passed.append((test, ""))


def run_class(name):
    results = Results()
    classes[name].run(results)
    outcomes = {"pass": results.passed, "skip": results.skipped, "fail": results.errors + results.failures}
    return [
        {"name": name_of(test), "outcome": outcome, "detail": detail}
        for outcome, tests in outcomes.items()
        for test, detail in tests
    ]


def run_classes(names, workers, output):
    # A class leaves its microversion and credentials in global variables, so each gets a new process.
    with multiprocessing.get_context("fork").Pool(workers, maxtasksperchild=1) as pool:
        for results in pool.imap_unordered(run_class, names):
            for result in results:
                print(json.dumps(result), file=output, flush=True)


def save_time():
    """Switches off work that checks nothing in the cloud."""
    logging.disable(logging.INFO)
    rest_client.RestClient._log_request_start = lambda *args, **kwargs: None
    rest_client.RestClient._log_request = lambda *args, **kwargs: None
    # Tempest validates its own schema before it validates each answer.
    rest_client.JSONSCHEMA_VALIDATOR.check_schema = lambda schema: None
    # Debian's Tempest sleeps 10 seconds before it deletes a subnet.
    subnets_client.time = types.SimpleNamespace(sleep=lambda seconds: None)
    # A test that cannot pass sleeps between its 1200 attempts.
    test_live_migration.time = subnets_client.time
    gc.freeze()


def main(package, pattern, workers, path):
    folder = importlib.import_module(package).__path__[0]
    loader = unittest.TestLoader()
    tests = loader.discover(folder, top_level_dir=folder[: -len(package)])
    if loader.errors:
        sys.exit("\n".join(loader.errors))
    for test in testtools.iterate_tests(tests):
        if re.search(pattern, name_of(test)):
            classes[f"{type(test).__module__}.{type(test).__name__}"].addTest(test)
    save_time()
    longest_first = sorted(classes, key=lambda name: -classes[name].countTestCases())
    with open(path, "w") as output:
        run_classes([name for name in longest_first if not ALONE.search(name)], int(workers), output)
        run_classes([name for name in longest_first if ALONE.search(name)], 1, output)


main(*sys.argv[1:])
