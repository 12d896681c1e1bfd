//! An enum of all gRPC methods, generated from the descriptors. An exhaustive `match` on it stops
//! compiling when a method is added.

/// Defines `Call` from the `Service Method streams` entries that `build.rs` generates.
macro_rules! calls {
    ($($service:ident $method:ident $streams:literal),*) => {
        /// A method of package `labkeeper.v1`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Call {
            $(#[doc = concat!("A method of `", stringify!($service), "`.")] $method),*
        }

        impl Call {
            /// All methods.
            pub const ALL: &[Self] = &[$(Self::$method),*];

            /// Returns the method's name.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$method => stringify!($method)),* }
            }

            /// Returns the method's gRPC request path.
            pub const fn path(self) -> &'static str {
                match self { $(Self::$method => concat!("/labkeeper.v1.", stringify!($service), "/", stringify!($method))),* }
            }

            /// Returns the method with this gRPC request path.
            pub fn at(path: &str) -> Option<Self> {
                match path {
                    $(concat!("/labkeeper.v1.", stringify!($service), "/", stringify!($method)) => Some(Self::$method),)*
                    _ => None,
                }
            }

            /// Returns whether the method has a streaming response.
            pub const fn streams(self) -> bool {
                match self { $(Self::$method => $streams),* }
            }
        }
    };
}

include!(concat!(env!("OUT_DIR"), "/calls.rs"));
