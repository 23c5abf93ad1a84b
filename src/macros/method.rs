//! One method of a `#[function]`: its declaration, its call, and the stub that turns a call into a message.

use proc_macro2::TokenStream;
use quote::{format_ident, quote, quote_spanned};
use syn::ext::IdentExt;
use syn::spanned::Spanned;
use syn::{Attribute, Error, Expr, FnArg, GenericArgument, Ident, ImplItemFn, LitStr, Pat, PathArguments};
use syn::{ReceiverKind, Result, ReturnType, Signature, Type, parse_quote};

use crate::attributes::{TextAndKeys, YamlKeyArguments, last_name, local, place, stored_name, take};

pub(crate) struct Method<'a> {
    function: &'a ImplItemFn,
    own: &'a Type,
    stored: LitStr,
    /// The code that builds an `Input` for each attribute such as `#[on(…)]`.
    inputs: Vec<TokenStream>,
    takes_cx: bool,
    parameters: Vec<Parameter>,
}

struct Parameter {
    name: Ident,
    written: Type,
    role: ParameterRole,
}

enum ParameterRole {
    /// A parameter that is deserialised from a call's argument, a record's payload, or a level of its topic.
    Value,
    Answer,
    Tick,
    /// The parameter that receives a closed window. Holds the `Windows` expression from `#[on_window(…)]`.
    Window(Box<Expr>),
}

impl<'a> Method<'a> {
    /// Parses a method and removes its attributes. Returns `None` for a plain function without `self`.
    pub(crate) fn read(function: &'a mut ImplItemFn, own: &'a Type) -> Result<Option<Self>> {
        let [topics, schedules, requests, messages, forgets, windows, thens] =
            ["on", "on_schedule", "on_request", "on_message", "on_forget", "on_window", "then"]
                .map(|name| take(&mut function.attrs, name));
        let stored = stored_name(&mut function.attrs, &function.sig.ident)?;

        let mut inputs = Vec::new();
        for (kind, attributes) in [
            ("Topic", &topics),
            ("Schedule", &schedules),
            ("Request", &requests),
            ("Message", &messages),
            ("Forget", &forgets),
        ] {
            for attribute in attributes {
                inputs.push(input(kind, attribute)?);
            }
        }
        if function.sig.receiver().is_none() && inputs.is_empty() && windows.is_empty() && thens.is_empty() {
            return Ok(None);
        }

        check_signature(&function.sig)?;
        let mut parameters = parameters_of(&function.sig);
        let takes_cx = parameters.first().is_some_and(|first| last_name(&first.written) == "Cx");
        if takes_cx {
            parameters.remove(0);
        }
        parameters.iter().try_for_each(Parameter::check)?;

        let mut method = Self { function, own, stored, inputs, takes_cx, parameters };
        if let Some(attribute) = thens.first() {
            method.first_parameter(attribute, "the answer, as in `answer: Answer<u32>`")?.role =
                ParameterRole::Answer;
        }
        if let Some(attribute) = windows.first() {
            method.first_parameter(attribute, "the window, as in `hour: Window`")?.role =
                ParameterRole::Window(attribute.parse_args()?);
        }
        Ok(Some(method))
    }

    fn first_parameter(&mut self, attribute: &Attribute, wanted: &str) -> Result<&mut Parameter> {
        let missing = || Error::new_spanned(attribute, format!("this method needs a parameter for {wanted}"));
        self.parameters.first_mut().ok_or_else(missing)
    }

    pub(crate) fn declaration(&self) -> TokenStream {
        let Self { stored, inputs, .. } = self;
        let signature = &self.function.sig;
        let class = local("class");
        let name = signature.ident.unraw().to_string();
        let place = place(&signature.ident);
        let is_mutating = matches!(receiver_kind(signature), Some(ReceiverKind::Reference(_, _, Some(_))));
        let parameters = self.parameters.iter().map(Parameter::declaration);
        quote! {
            #class.add_method(generated::Method {
                name: #name,
                stored: #stored,
                place: #place,
                is_mutating: #is_mutating,
                inputs: ::std::vec![#(#inputs),*],
                parameters: ::std::vec![#(#parameters),*],
            });
        }
    }

    /// Generates the code that reads the arguments, calls the method, and passes on what it returns.
    pub(crate) fn call(&self) -> TokenStream {
        let [cx, arguments, mut returned] = ["cx", "arguments", "returned"].map(local);
        let names: Vec<Ident> = (0..self.parameters.len()).map(|at| local(&format!("value{at}"))).collect();
        let values = self.parameters.iter().map(Parameter::value);
        let passed_cx = self.takes_cx.then(|| quote!(#cx,));
        let signature = &self.function.sig;
        let ident = &signature.ident;
        let shape = ReturnShape::new(&signature.output);
        let span = shape.value.span();
        returned.set_span(returned.span().located_at(span));
        let unwrap =
            shape.can_fail.then(|| quote_spanned!(span=> let #returned = generated::succeeded(#returned)?;));
        let finish = if shape.is_reply { quote_spanned!(span=> reply) } else { quote_spanned!(span=> value) };
        let finish = quote_spanned!(span=> #arguments.#finish(#returned));
        quote! {
            #(let #names = #values;)*
            let #returned = Self::#ident(self, #passed_cx #(#names),*);
            #unwrap
            #finish
        }
    }

    /// Generates the stub for senders: a method with the same name and arguments, which builds the message
    /// instead of handling it.
    pub(crate) fn stand_in(&self) -> TokenStream {
        if self.parameters.iter().any(|it| matches!(it.role, ParameterRole::Tick | ParameterRole::Window(_)))
        {
            return TokenStream::new();
        }
        let Self { function, own, stored, .. } = self;
        let visibility = &function.vis;
        let ident = &function.sig.ident;
        let returned = ReturnShape::new(&function.sig.output).value;
        let made = match self.parameters.iter().find(|it| matches!(it.role, ParameterRole::Answer)) {
            Some(Parameter { written, .. }) => quote!(::fogfun::objects::Then<#own, #written, #returned>),
            None => quote!(::fogfun::objects::Call<#returned>),
        };
        let values = || self.parameters.iter().filter(|it| matches!(it.role, ParameterRole::Value));
        let names: Vec<&Ident> = values().map(|it| &it.name).collect();
        let types: Vec<&Type> = values().map(|it| &it.written).collect();
        // `for<'any>` defers the bound: a payload that cannot be serialised is an error only where this stub
        // is called.
        quote! {
            #visibility fn #ident(&self, #(#names: #types),*) -> #made
            where
                #(for<'any> #types: generated::Serialize,)*
            {
                <#made>::new(&self.0, #stored) #(.with(#names))*
            }
        }
    }
}

fn input(kind: &str, attribute: &Attribute) -> Result<TokenStream> {
    let place = place(attribute);
    let kind = match kind {
        "Topic" => {
            let TextAndKeys { text, keys } = attribute.parse_args()?;
            quote!(Topic(#text, #keys))
        }
        "Schedule" => {
            let keys: YamlKeyArguments = attribute.parse_args()?;
            quote!(Schedule(#keys))
        }
        _ => {
            attribute.meta.require_path_only()?;
            let kind = format_ident!("{kind}");
            quote!(#kind)
        }
    };
    Ok(quote!(generated::Input { kind: generated::InputKind::#kind, place: #place }))
}

fn receiver_kind(signature: &Signature) -> Option<&ReceiverKind> {
    signature.receiver().map(|receiver| &receiver.kind)
}

fn check_signature(signature: &Signature) -> Result<()> {
    if signature.asyncness.is_some() {
        let text = "a method cannot be `async`: ask a `Service` or a `Task`, and continue in a `#[then]` \
            method";
        return Err(Error::new_spanned(signature.asyncness, text));
    }
    if !matches!(receiver_kind(signature), Some(ReceiverKind::Reference(..))) {
        return Err(Error::new_spanned(&signature.ident, "this method must take `&self` or `&mut self`"));
    }
    if !signature.generics.params.is_empty() {
        let text = "a method of a `#[function]` cannot be generic: if it is a helper, move it into a second \
            `impl`";
        return Err(Error::new_spanned(&signature.generics, text));
    }
    Ok(())
}

fn parameters_of(signature: &Signature) -> Vec<Parameter> {
    let mut parameters = Vec::new();
    for (position, input) in signature.inputs.iter().enumerate() {
        let FnArg::Typed(input) = input else { continue };
        let name = match &*input.pat {
            Pat::Ident(pattern) => pattern.ident.clone(),
            _ => format_ident!("argument{position}"),
        };
        let role = if last_name(&input.ty) == "Tick" { ParameterRole::Tick } else { ParameterRole::Value };
        parameters.push(Parameter { name, written: (*input.ty).clone(), role });
    }
    parameters
}

impl Parameter {
    fn check(&self) -> Result<()> {
        let text = match &self.written {
            written if last_name(written) == "Cx" => "`cx` must be the first parameter after `self`",
            Type::Reference(_) | Type::ImplTrait(_) => {
                "a method of a `#[function]` must own its arguments: use a type such as `String`, or move a \
                 helper into a second `impl`"
            }
            _ => return Ok(()),
        };
        Err(Error::new_spanned(&self.written, text))
    }

    fn declaration(&self) -> TokenStream {
        let name = self.name.unraw().to_string();
        let written = &self.written;
        let role = match &self.role {
            ParameterRole::Value => quote_spanned!(written.span()=> generated::Role::value::<#written>()),
            ParameterRole::Answer => quote_spanned!(written.span()=> generated::answer_role::<#written>()),
            ParameterRole::Tick => quote!(generated::Role::Tick),
            ParameterRole::Window(windows) => quote!(generated::Role::window(&#windows)),
        };
        quote!(generated::Parameter::new(#name, #role))
    }

    fn value(&self) -> TokenStream {
        let [cx, arguments] = ["cx", "arguments"].map(local);
        let written = &self.written;
        match &self.role {
            ParameterRole::Value => quote_spanned!(written.span()=> #arguments.take::<#written>(#cx)?),
            ParameterRole::Answer => quote_spanned!(written.span()=> #arguments.answer::<#written>(#cx)?),
            ParameterRole::Tick => quote_spanned!(written.span()=> #arguments.tick()?),
            ParameterRole::Window(windows) => {
                quote_spanned!(written.span()=> #arguments.window(#cx, &#windows)?)
            }
        }
    }
}

/// A method's return type: `T`, `Reply<T>`, or a `Result` of either.
struct ReturnShape {
    value: Type,
    is_reply: bool,
    can_fail: bool,
}

impl ReturnShape {
    fn new(output: &ReturnType) -> Self {
        let mut value = match output {
            ReturnType::Default => parse_quote!(()),
            ReturnType::Type(_, written) => (**written).clone(),
        };
        let can_fail = ["Result", "Answer"].contains(&last_name(&value).as_str());
        if can_fail {
            value = first_argument(&value);
        }
        let is_reply = last_name(&value) == "Reply";
        if is_reply {
            value = first_argument(&value);
        }
        Self { value, is_reply, can_fail }
    }
}

/// Returns `T` for `Result<T>`, and `()` for a bare `Result`.
fn first_argument(written: &Type) -> Type {
    if let Type::Path(path) = written
        && let Some(PathArguments::AngleBracketed(inner)) = path.path.segments.last().map(|it| &it.arguments)
        && let Some(GenericArgument::Type(first)) = inner.args.first()
    {
        return first.clone();
    }
    parse_quote!(())
}
