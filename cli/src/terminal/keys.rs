//! Reads the keys that a live view supports.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ratatui::crossterm::event::{self, Event, KeyCode, KeyEvent, KeyEventKind, KeyModifiers};
use tokio::sync::mpsc;

/// The interval at which the reading thread checks whether it should end.
const POLL: Duration = Duration::from_millis(100);

/// The meaning of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Key {
    /// Ends the view: q, Escape or Ctrl-C, which arrives as a key instead of a signal in raw mode.
    Quit,
    Up,
    Down,
    /// Restarts the processes that have ended.
    Restart,
    /// The size of the terminal has changed.
    Redraw,
}

/// The keyboard. A separate thread reads it, because reading the terminal blocks.
pub(crate) struct Keys {
    keys: mpsc::Receiver<Key>,
    closed: Arc<AtomicBool>,
}

impl Keys {
    /// Starts to read keys. The terminal must be in raw mode.
    pub(crate) fn open() -> Self {
        let (sender, keys) = mpsc::channel(16);
        let closed = Arc::new(AtomicBool::new(false));
        let stop = Arc::clone(&closed);
        std::thread::spawn(move || read(&sender, &stop));
        Self { keys, closed }
    }

    /// Waits for the next key. Returns `None` if the keyboard can no longer be read.
    pub(crate) async fn next(&mut self) -> Option<Key> {
        self.keys.recv().await
    }
}

impl Drop for Keys {
    fn drop(&mut self) {
        self.closed.store(true, Ordering::Relaxed);
    }
}

fn read(sender: &mpsc::Sender<Key>, stop: &AtomicBool) {
    while !stop.load(Ordering::Relaxed) {
        match event::poll(POLL) {
            Ok(false) => {}
            Ok(true) => {
                let Ok(event) = event::read() else { return };
                if let Some(key) = meaning(&event)
                    && sender.blocking_send(key).is_err()
                {
                    return;
                }
            }
            Err(_) => return,
        }
    }
}

fn meaning(event: &Event) -> Option<Key> {
    match event {
        Event::Key(key) if key.kind != KeyEventKind::Release => key_meaning(*key),
        Event::Resize(_, _) => Some(Key::Redraw),
        Event::Key(_)
        | Event::FocusGained
        | Event::FocusLost
        | Event::Mouse(_)
        | Event::Paste(_) => None,
    }
}

fn key_meaning(key: KeyEvent) -> Option<Key> {
    let control = key.modifiers.contains(KeyModifiers::CONTROL);
    if matches!(key.code, KeyCode::Char('q') | KeyCode::Esc)
        || (control && matches!(key.code, KeyCode::Char('c' | 'd')))
    {
        Some(Key::Quit)
    } else if matches!(key.code, KeyCode::Up | KeyCode::Char('k')) {
        Some(Key::Up)
    } else if matches!(key.code, KeyCode::Down | KeyCode::Char('j')) {
        Some(Key::Down)
    } else if key.code == KeyCode::Char('r') && !control {
        Some(Key::Restart)
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_have_their_meanings() {
        let table = [
            (KeyCode::Char('q'), KeyModifiers::NONE, Some(Key::Quit)),
            (KeyCode::Esc, KeyModifiers::NONE, Some(Key::Quit)),
            (KeyCode::Char('c'), KeyModifiers::CONTROL, Some(Key::Quit)),
            (KeyCode::Char('c'), KeyModifiers::NONE, None),
            (KeyCode::Up, KeyModifiers::NONE, Some(Key::Up)),
            (KeyCode::Down, KeyModifiers::NONE, Some(Key::Down)),
            (KeyCode::Char('r'), KeyModifiers::NONE, Some(Key::Restart)),
            (KeyCode::Char('r'), KeyModifiers::CONTROL, None),
            (KeyCode::Enter, KeyModifiers::NONE, None),
        ];
        for (code, modifiers, expected) in table {
            assert_eq!(meaning(&Event::Key(KeyEvent::new(code, modifiers))), expected, "{code:?}");
        }
        assert_eq!(meaning(&Event::Resize(80, 24)), Some(Key::Redraw));
    }
}
