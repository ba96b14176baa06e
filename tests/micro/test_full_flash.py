"""A full flash ends no member, and loses nothing. The scenarios are in `full_flash.py`."""

import pytest

from tests.micro.scripts import run_unchecked
from tests.micropython.interpreters import find, none_found

pytestmark = pytest.mark.system


def passes(scenario):
    done = run_unchecked(next(iter(find()), None) or none_found(), "full_flash", scenario)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize("scenario", ["only_board", "whole_mesh", "full_fat"])
@pytest.mark.contract("B4")
def test_full_mesh_refuses_puts_serves_reads_restarts_and_recovers(scenario):
    passes(scenario)


@pytest.mark.parametrize("scenario", ["leader", "followers", "witness"])
@pytest.mark.contract("B4")
def test_mesh_accepts_puts_while_one_board_that_can_lead_has_space(scenario):
    passes(scenario)


@pytest.mark.parametrize("scenario", ["no_reserve", "no_space_for_a_download"])
@pytest.mark.contract("B4")
def test_board_without_a_reserve_acknowledges_nothing_until_space_is_freed(scenario):
    passes(scenario)


@pytest.mark.contract("B4")
def test_snapshot_that_does_not_fit_is_taken_once_space_is_freed():
    passes("snapshot_larger_than_the_reserve")


def test_deleting_the_reserve_does_not_end_the_member():
    passes("reserve_deleted_by_hand")


@pytest.mark.contract("B4")
def test_write_that_runs_out_of_space_halfway_is_repeated_whole():
    passes("write_that_fails_halfway")


def test_waiting_for_space_does_not_wear_the_flash():
    passes("waiting_wears_nothing")


def test_first_start_on_a_full_flash_says_to_delete_files():
    passes("first_start")


def test_fat_is_recognised_through_mount_points_and_relative_paths():
    passes("fat_is_recognised")
