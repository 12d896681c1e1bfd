"""A program's tasks can inspect the stack of another thread."""

import gc
import inspect
import threading

from labkeeper._inference import _call_stack


def test_no_garbage_is_collected_while_the_stack_of_another_thread_is_read():
    """A collection can let that thread return from the frame, which crashes Python 3.11."""
    is_deep = threading.Event()
    may_return = threading.Event()
    collected_in = set()

    def descend(depth):
        if depth:
            descend(depth - 1)
        is_deep.set()
        may_return.wait()

    def note_collection(phase, info):
        collected_in.add(inspect.currentframe().f_back.f_code)

    thread = threading.Thread(target=descend, args=(100,))
    thread.start()
    is_deep.wait()

    thresholds = gc.get_threshold()
    gc.callbacks.append(note_collection)
    gc.set_threshold(1)
    try:
        assert not _call_stack.starts_cleanup_threads(thread.ident, threading.Thread.run.__code__)
    finally:
        gc.set_threshold(*thresholds)
        gc.callbacks.remove(note_collection)
        may_return.set()
        thread.join()

    assert collected_in
    assert _call_stack._stack.__code__ not in collected_in
